"""Connects a page to a kernel of the gateway. Jupyter's own class cannot pass binary messages."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any
from urllib.parse import quote

from jupyter_server.gateway.gateway_client import GatewayClient
from jupyter_server.services.kernels.connection.base import BaseKernelWebsocketConnection
from tornado import httpclient, websocket
from traitlets import Unicode

MAX_MESSAGE_BYTES = 1 << 30
MAX_WAITING_MESSAGES = 10_000
RETRY_SECONDS = 1


class BinaryKernelConnection(BaseKernelWebsocketConnection):
    # Frames pass unchanged, so the page must use the framing that has no subprotocol.
    kernel_ws_protocol = Unicode('', allow_none=True, config=True)

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(**kwargs)
        self.upstream: websocket.WebSocketClientConnection | None = None
        self.waiting: list[str | bytes] = []
        self.task: asyncio.Task[None] | None = None

    async def connect(self) -> None:
        self.task = asyncio.create_task(self.keep_connected())

    # Jupyter declares this as a coroutine, but calls it without awaiting it.
    def disconnect(self) -> None:  # pyright: ignore[reportIncompatibleMethodOverride]
        if self.task is not None:
            self.task.cancel()

    async def keep_connected(self) -> None:
        """Outlasts any outage of the gateway, and ends when the gateway refuses the connection."""
        while True:
            try:
                await self.relay()
            except (OSError, websocket.WebSocketError, httpclient.HTTPClientError) as error:
                if getattr(error, 'code', 0) in (403, 404):
                    self.log.warning('The gateway refuses kernel %s: %s', self.kernel_id, error)
                    return self.websocket_handler.close()
            await asyncio.sleep(RETRY_SECONDS)

    async def relay(self) -> None:
        config = GatewayClient.instance()
        url = (f'{config.ws_url.rstrip("/")}{config.kernels_endpoint}/{quote(self.kernel_id)}'
               f'/channels?session_id={quote(self.session.session)}')
        # The gateway sends no binary frames to a client that calls itself Tornado.
        options = config.load_connection_args(user_agent='nbos-jupyter')
        upstream = self.upstream = await websocket.websocket_connect(
            httpclient.HTTPRequest(url, **options), max_message_size=MAX_MESSAGE_BYTES)
        try:
            waiting, self.waiting = self.waiting, []
            for message in waiting:
                self.handle_incoming_message(message)
            while (message := await upstream.read_message()) is not None:
                await self.websocket_handler.write_message(message, isinstance(message, bytes))
        finally:
            self.upstream = None
            upstream.close()

    def handle_incoming_message(self, incoming_msg: str | bytes) -> None:
        if self.upstream is not None:
            with contextlib.suppress(websocket.WebSocketClosedError):
                self.upstream.write_message(incoming_msg, isinstance(incoming_msg, bytes))
                return
        self.waiting.append(incoming_msg)
        if len(self.waiting) > MAX_WAITING_MESSAGES:
            self.websocket_handler.close(1013, 'The NotebookOS gateway does not answer')
