"""Makes every kernel that an extension starts with jupyter_client a kernel of NotebookOS."""

from __future__ import annotations

import asyncio
import base64
import concurrent.futures
import contextlib
import itertools
import json
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Mapping
from importlib.metadata import EntryPoint
from pathlib import Path
from queue import Empty
from typing import Any, ClassVar

import zmq.asyncio
from jupyter_client import AsyncKernelClient
from jupyter_client.channels import AsyncZMQSocketChannel
from jupyter_client.connect import KernelConnectionInfo
from jupyter_client.provisioning import KernelProvisionerBase, KernelProvisionerFactory
from jupyter_client.session import DELIM, Session
from jupyter_core import paths
from nbos_link import GatewayLink, Message
from traitlets import Type

CHANNELS = ('shell', 'control', 'stdin', 'iopub', 'hb')
MAX_SENDERS = 10_000
# A client's timeout runs in steps of this many seconds, which do not count while its cell waits.
TIMEOUT_STEP_SECONDS = 0.25


class KernelRelay:
    """Has the ZeroMQ sockets of a local kernel, and passes their messages over the link."""

    numbers = itertools.count(1)

    def __init__(self, link: GatewayLink, connection: Mapping[str, Any]) -> None:
        self.link = link
        self.number = next(self.numbers)
        self.connection = connection
        self.session = Session(key=connection['key'])
        self.sockets: dict[str, zmq.asyncio.Socket] = {}
        self.readers: list[asyncio.Task[None]] = []
        # The ZeroMQ identities to which replies go, by the id of the request.
        self.senders: dict[str, list[bytes]] = {}
        self.started: concurrent.futures.Future[None] = concurrent.futures.Future()
        # Whether the cell waits for a GPU, or is suspended.
        self.is_delayed = False
        self.has_ended = False

    async def open(self, request: Message) -> None:
        if self.link.writer is None:
            raise RuntimeError('The NotebookOS gateway is not connected. Try again.')
        for channel in CHANNELS:
            kind = zmq.PUB if channel == 'iopub' else zmq.ROUTER
            own = self.sockets[channel] = zmq.asyncio.Context.instance().socket(kind)
            own.sndhwm = 0
            own.bind(f'ipc://{self.connection["ip"]}-{self.connection[f"{channel}_port"]}')
            if channel != 'iopub':
                self.readers.append(asyncio.create_task(self.read(channel)))
        self.link.receivers[self.number] = self.receive
        self.link.send(t='start', kernel=self.number, **request)
        await asyncio.wrap_future(self.started)

    async def read(self, channel: str) -> None:
        while True:
            frames = await self.sockets[channel].recv_multipart()
            if channel == 'hb':
                await self.sockets[channel].send_multipart(frames)
                continue
            at = frames.index(DELIM)
            header = json.loads(frames[at + 2])
            # The provisioner shuts the kernel down instead.
            if header['msg_type'] == 'shutdown_request':
                continue
            self.senders[header['msg_id']] = frames[:at]
            if len(self.senders) > MAX_SENDERS:
                del self.senders[next(iter(self.senders))]
            parts = [base64.b64encode(part).decode() for part in frames[at + 2:]]
            self.link.send(t='message', kernel=self.number, channel=channel, parts=parts)

    def receive(self, message: Message) -> None:
        if message['t'] == 'started':
            self.started.set_result(None)
        elif message['t'] == 'delayed':
            self.is_delayed = message['isDelayed']
        elif message['t'] == 'ended':
            self.close(message['reason'])
        else:
            channel, parts = message['channel'], list(map(base64.b64decode, message['parts']))
            request = json.loads(parts[1]).get('msg_id')
            route = [] if channel == 'iopub' else self.senders.get(request)
            if route is not None:
                signature = self.session.sign(parts[:4])
                self.sockets[channel].send_multipart([*route, DELIM, signature, *parts])

    def interrupt(self) -> None:
        self.link.send(t='interrupt', kernel=self.number)

    def close(self, reason: str = 'it was shut down') -> None:
        if self.link.receivers.pop(self.number, None):
            print(f'NotebookOS: kernel {self.number} has ended: {reason}', file=sys.stderr)
            self.link.send(t='stop', kernel=self.number)
        if not self.started.done():
            self.started.set_exception(RuntimeError(f'The kernel did not start: {reason}'))
        for reader in self.readers:
            reader.cancel()
        for own in self.sockets.values():
            own.close(linger=0)
        shutil.rmtree(os.path.dirname(self.connection['ip']), ignore_errors=True)
        self.is_delayed = False
        self.has_ended = True


def patient_client(client: type[Any], provisioner: GatewayProvisioner) -> type[Any]:
    """A client whose timeouts pause while its cell waits, so that a busy GPU costs no points."""

    class PatientChannel(AsyncZMQSocketChannel):
        async def get_msg(self, timeout: float | None = None) -> dict[str, Any]:
            while timeout is not None and timeout > TIMEOUT_STEP_SECONDS:
                with contextlib.suppress(Empty):
                    return await super().get_msg(TIMEOUT_STEP_SECONDS)
                if not (provisioner.relay and provisioner.relay.is_delayed):
                    timeout -= TIMEOUT_STEP_SECONDS
            return await super().get_msg(timeout)

    class PatientClient(client):
        shell_channel_class = Type(PatientChannel)

    return PatientClient


class GatewayProvisioner(KernelProvisionerBase):
    link: ClassVar[GatewayLink]
    folder: ClassVar[Path]
    # A kernel gets only the variables that an extension has changed, such as NBGRADER_EXECUTION.
    first_environment: ClassVar[dict[str, str]]
    relay: KernelRelay | None = None

    @property
    def has_process(self) -> bool:
        return self.relay is not None

    async def pre_launch(self, **kwargs: Any) -> dict[str, Any]:
        manager = self.parent
        if self.connection_info:
            os.makedirs(os.path.dirname(manager.ip), exist_ok=True)
        else:
            # Other users could read a kernel's outputs from a TCP port.
            manager.transport, manager.cache_ports = 'ipc', False
            manager.ip = os.path.join(tempfile.mkdtemp(dir=self.folder), 'kernel')
            if issubclass(manager.client_factory, AsyncKernelClient):
                manager.client_factory = patient_client(manager.client_factory, self)
        manager.write_connection_file()
        self.connection_info = manager.get_connection_info()
        return {**kwargs, 'cmd': []}

    async def launch_kernel(self, cmd: list[str], **kwargs: Any) -> KernelConnectionInfo:
        env = dict(kwargs.get('env') or os.environ).items() - self.first_environment.items()
        cwd = os.path.abspath(kwargs.get('cwd') or '.')
        request = {'spec': self.parent.kernel_name, 'cwd': cwd, 'env': dict(env)}
        self.relay = KernelRelay(self.link, self.connection_info)
        await asyncio.wrap_future(
            asyncio.run_coroutine_threadsafe(self.relay.open(request), self.link.loop))
        return self.connection_info

    async def poll(self) -> int | None:
        return None if self.relay and not self.relay.has_ended else 0

    async def wait(self) -> int | None:
        while await self.poll() is None:
            await asyncio.sleep(0.05)
        self.relay = None
        return 0

    async def send_signal(self, signum: int) -> None:
        if self.relay is not None:
            action = self.relay.interrupt if signum == signal.SIGINT else self.relay.close
            self.link.loop.call_soon_threadsafe(action)

    async def kill(self, restart: bool = False) -> None:
        await self.send_signal(signal.SIGKILL)

    terminate = shutdown_requested = kill

    async def cleanup(self, restart: bool = False) -> None:
        pass


def start_kernels_through(link: GatewayLink, folder: Path) -> None:
    GatewayProvisioner.link, GatewayProvisioner.folder = link, folder
    GatewayProvisioner.first_environment = dict(os.environ)
    factory = KernelProvisionerFactory.instance()
    factory.provisioners['nbos'] = EntryPoint(
        'nbos', f'{__name__}:GatewayProvisioner', factory.GROUP_NAME)
    factory.default_provisioner_name = 'nbos'
    paths.SYSTEM_JUPYTER_PATH.append(str(folder))

    def write_kernelspecs(hello: Message) -> None:
        """jupyter_client starts only a kernel whose name it finds in a file."""
        for name, spec in hello['kernelspecs'].items():
            place = folder / 'kernels' / name
            place.mkdir(parents=True, exist_ok=True)
            (place / 'kernel.json').write_text(json.dumps({**spec, 'argv': ['nbos']}))

    link.on_hello.append(write_kernelspecs)
