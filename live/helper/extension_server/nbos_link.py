"""The extension server's end of its link to the gateway, which sends lines of JSON both ways.

The link is the server's only right at the gateway: it can start, use and stop kernels through it.
It has a thread of its own, because nbgrader blocks the server's event loop while it grades.
The messages are described in live/gateway/server/extensions/link-messages.ts.
"""

from __future__ import annotations

import asyncio
import json
import socket
import threading
from collections.abc import Callable
from typing import Any

from nbos_programs import LaunchedPrograms

MAX_LINE_BYTES = 1 << 30
SAMPLE_SECONDS = 5

Message = dict[str, Any]


class GatewayLink:
    def __init__(self, listener: socket.socket, programs: LaunchedPrograms) -> None:
        self.loop = asyncio.new_event_loop()
        self.listener = listener
        self.programs = programs
        self.writer: asyncio.StreamWriter | None = None
        self.failures: dict[str, str] = {}
        # Called with each `hello`, which a gateway sends when it has connected.
        self.on_hello: list[Callable[[Message], None]] = []
        # The receiver of each kernel's messages, by the kernel's number on this link.
        self.receivers: dict[int, Callable[[Message], None]] = {}

    def start(self, failures: dict[str, str]) -> None:
        """Call when the server answers requests. `failures` say why extensions did not load."""
        self.failures = failures
        run = self.loop.run_until_complete
        threading.Thread(target=run, args=[self.run()], daemon=True).start()

    def send(self, **message: Any) -> None:
        """Call only in the link's thread."""
        if self.writer is not None:
            self.writer.write(json.dumps(message).encode() + b'\n')

    async def run(self) -> None:
        async with await asyncio.start_unix_server(
                self.serve, sock=self.listener, limit=MAX_LINE_BYTES):
            while True:
                await asyncio.sleep(SAMPLE_SECONDS)
                self.send(t='programs', **self.programs.sample())

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.disconnect()
        self.writer = writer
        try:
            while (line := await reader.readline()).endswith(b'\n'):
                self.receive(json.loads(line))
        finally:
            if self.writer is writer:
                self.disconnect()

    def receive(self, message: Message) -> None:
        if message['t'] == 'hello':
            self.programs.shares_ports = message['sharesPorts']
            for listener in self.on_hello:
                listener(message)
            self.send(t='programs', **self.programs.sample())
            self.send(t='ready', failures=self.failures)
        elif receiver := self.receivers.get(message['kernel']):
            receiver(message)

    def disconnect(self) -> None:
        """The gateway shuts down the kernels of a link that has ended."""
        if self.writer is not None:
            self.writer.close()
        self.writer = None
        for receiver in list(self.receivers.values()):
            receiver({'t': 'ended', 'reason': 'the connection to the NotebookOS gateway was lost'})
