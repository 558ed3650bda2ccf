"""The WebSocket over which a page watches values; see live/protocol/api/page-updates.ts.

The open files are this server's, which the gateway may not see. Jobs come from the gateway.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from typing import Any

from jupyter_core.utils import ensure_async
from jupyter_server.base.handlers import JupyterHandler
from tornado import httpclient, web, websocket

FILE_SECONDS = 0.5
HEARTBEAT_SECONDS = 4
RETRY_SECONDS = 1
MAX_WATCHES = 400
FILE = 'file:'
FORWARDED = ('jobs', 'job-log:')


class PageUpdatesHandler(JupyterHandler, websocket.WebSocketHandler):  # pyright: ignore[reportIncompatibleMethodOverride]
    def initialize(self) -> None:
        # By path: the stamp that the page was sent last.
        self.stamps: dict[str, str | None] = {}
        self.forwarded: set[str] = set()
        self.upstream: websocket.WebSocketClientConnection | None = None
        self.tasks: list[asyncio.Task[None]] = []
        self.has_forwarded = asyncio.Event()

    async def get(self, *args: Any, **kwargs: Any) -> None:
        user = self.current_user
        # A job runs code, as a kernel does.
        for resource in ('contents', 'kernels'):
            if user is None or not await ensure_async(
                    self.authorizer.is_authorized(self, user, 'read', resource)):
                raise web.HTTPError(403)
        await super().get(*args, **kwargs)

    def open(self, *args: str, **kwargs: str) -> None:
        self.tasks = [asyncio.create_task(each) for each in (self.watch_files(), self.forward())]

    def on_close(self) -> None:
        for task in self.tasks:
            task.cancel()

    def on_message(self, message: str | bytes) -> None:
        try:
            [(verb, name)] = json.loads(message).items()
            is_file, is_forwarded = name.startswith(FILE), name.startswith(FORWARDED)
        except (ValueError, AttributeError):
            return self.close(1008, 'expected {"watch": NAME} or {"unwatch": NAME}')
        if is_file and verb == 'watch':
            self.stamps[name[len(FILE):]] = None
        elif is_file:
            self.stamps.pop(name[len(FILE):], None)
        elif is_forwarded:
            (self.forwarded.add if verb == 'watch' else self.forwarded.discard)(name)
            self.has_forwarded.set()
            self.send_upstream({verb: name})
        if len(self.stamps) + len(self.forwarded) > MAX_WATCHES:
            self.close(1008, 'this page watches too many values')

    async def send(self, message: str | bytes) -> None:
        """Waits for a slow page, so that no messages pile up."""
        with contextlib.suppress(websocket.WebSocketClosedError):
            await self.write_message(message)

    async def watch_files(self) -> None:
        sent_at = float('-inf')
        while True:
            updates = []
            for path in list(self.stamps):
                stamp = await self.stamp_of(path)
                if self.stamps.get(path, stamp) != stamp:
                    self.stamps[path] = stamp
                    updates.append({'name': FILE + path, 'change': [stamp]})
            if updates or time.monotonic() - sent_at >= HEARTBEAT_SECONDS:
                sent_at = time.monotonic()
                await self.send(json.dumps(updates))
            await asyncio.sleep(FILE_SECONDS)

    async def stamp_of(self, path: str) -> str:
        """Asks the contents manager, whose files may lie on no disk. '' if it has no such file."""
        try:
            model = await ensure_async(self.contents_manager.get(path, content=False))
        except (web.HTTPError, OSError, ValueError):
            return ''
        return f'{model["last_modified"]} {model.get("size")}'

    async def forward(self) -> None:
        """Outlasts any outage of the gateway, which meanwhile is the error of its values."""
        while True:
            await self.has_forwarded.wait()
            self.has_forwarded.clear()
            while self.forwarded:
                try:
                    await self.relay()
                except web.HTTPError as error:
                    await self.fail_forwarded(str(error.log_message) % error.args)
                except (OSError, websocket.WebSocketError, httpclient.HTTPClientError) as error:
                    await self.fail_forwarded(
                        'NotebookOS refuses the token of this server.'
                        if getattr(error, 'code', 0) == 403 else
                        f'NotebookOS does not answer: {error}')
                await asyncio.sleep(RETRY_SECONDS)

    async def fail_forwarded(self, error: str) -> None:
        await self.send(json.dumps([{'name': name, 'error': error} for name in self.forwarded]))

    async def relay(self) -> None:
        upstream = self.upstream = await self.settings['nbos_gateway'].connect('nbos/updates')
        try:
            for name in self.forwarded:
                self.send_upstream({'watch': name})
            # The gateway's heartbeats come more often than this.
            while message := await asyncio.wait_for(upstream.read_message(), 3 * HEARTBEAT_SECONDS):
                await self.send(message)
        except asyncio.TimeoutError:
            await self.fail_forwarded('NotebookOS does not answer.')
        finally:
            self.upstream = None
            upstream.close()

    def send_upstream(self, request: dict[str, str]) -> None:
        if self.upstream is not None:
            with contextlib.suppress(websocket.WebSocketClosedError):
                self.upstream.write_message(json.dumps(request))
