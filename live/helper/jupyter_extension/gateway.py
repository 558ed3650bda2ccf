"""Sends requests to the NotebookOS gateway, as the user of this Jupyter server."""

from __future__ import annotations

import json
import os
import secrets
import time
from pathlib import Path
from typing import Any
from urllib.parse import quote

from jupyter_server.gateway.gateway_client import GatewayClient
from tornado import httpclient, web, websocket

REQUEST_SECONDS = 120
# How long the result of a directory's probe is used.
PROBE_SECONDS = 600
MAX_PROBES = 1000


class Gateway:
    def __init__(self) -> None:
        # Jupyter's shared client has ten connections, which a job's log could all keep waiting.
        self.client = httpclient.AsyncHTTPClient(force_instance=True, max_clients=50)
        self.login: tuple[str, str] | None = None
        self.probes: dict[Path, tuple[float, str | None]] = {}

    async def fetch(self, token: str, method: str, path: str, body: Any) -> httpclient.HTTPResponse:
        config = GatewayClient.instance()
        options = {
            **config.load_connection_args(), 'request_timeout': REQUEST_SECONDS,
            'headers': {'Authorization': f'token {token}', 'Content-Type': 'application/json'}}
        try:
            return await self.client.fetch(
                f'{config.url.rstrip("/")}/{path}', method=method, raise_error=False,
                body=None if body is None else json.dumps(body), allow_nonstandard_methods=True,
                follow_redirects=False, **options)
        except (OSError, httpclient.HTTPClientError) as error:
            raise web.HTTPError(503, '%s', f'NotebookOS does not answer: {error}') from error

    async def own_login(self) -> tuple[str, str]:
        """The user's name at the gateway, and her token.

        A token in Jupyter's configuration files, or one that a hub gives to all its users, may be
        somebody else's. So it must come from this process's environment, and name the hub's user.
        """
        hub_user = os.environ.get('JUPYTERHUB_USER')
        for variable in ('JUPYTER_GATEWAY_AUTH_TOKEN', 'JUPYTERHUB_API_TOKEN'):
            token = os.environ.get(variable)
            if self.login is not None or not token:
                continue
            answer = await self.fetch(token, 'GET', 'api/me', None)
            name = json.loads(answer.body)['identity']['username'] if answer.code == 200 else ''
            if name and name.lower() == (hub_user or name).lower():
                self.login = name, token
        if self.login is None:
            raise web.HTTPError(403, 'This server has no NotebookOS token of its own user. Set '
                                     'JUPYTER_GATEWAY_AUTH_TOKEN to one, and restart the server.')
        return self.login

    async def request(self, method: str, path: str, body: Any = None) -> httpclient.HTTPResponse:
        _, token = await self.own_login()
        return await self.fetch(token, method, path, body)

    async def connect(self, path: str) -> websocket.WebSocketClientConnection:
        _, token = await self.own_login()
        config = GatewayClient.instance()
        options = {**config.load_connection_args(), 'headers': {'Authorization': f'token {token}'}}
        return await websocket.websocket_connect(
            httpclient.HTTPRequest(f'{config.ws_url.rstrip("/")}/{path}', **options))

    async def path_of(self, folder: Path, root: Path) -> str | None:
        """The gateway's path of a local directory, or None if the gateway cannot see it."""
        probed_at, path = self.probes.get(folder, (None, None))
        if probed_at is None or time.monotonic() - probed_at > PROBE_SECONDS:
            path = await self.probe(folder, root)
            if len(self.probes) >= MAX_PROBES:
                self.probes.clear()
            self.probes[folder] = time.monotonic(), path
        return path

    async def probe(self, folder: Path, root: Path) -> str | None:
        """Looks for a new file through the gateway. A copy of the directory would not have it."""
        name, _ = await self.own_login()
        places = [folder.parts[at:] for at in range(1, len(folder.parts) + 1)]
        # A hub may mount each user's directory under one name, such as /home/jovyan.
        if folder.is_relative_to(root):
            places.insert(0, (name, *folder.relative_to(root).parts))
        marker = folder / f'.nbos-probe-{secrets.token_hex(16)}'
        try:
            marker.touch()
        except OSError:
            return None
        try:
            for place in places:
                path = quote('/'.join([*place, marker.name]))
                answer = await self.request('GET', f'api/contents/{path}?content=0&whole=1')
                if answer.code == 200:
                    return '/'.join(place)
            return None
        finally:
            marker.unlink(missing_ok=True)
