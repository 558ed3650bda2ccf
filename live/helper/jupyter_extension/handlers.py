"""The routes that NotebookOS's JupyterLab extension needs from its Jupyter server."""

from __future__ import annotations

import copy
import json
import posixpath
from pathlib import Path
from typing import Any
from urllib.parse import quote

import nbformat
from jupyter_core.utils import ensure_async
from jupyter_server.auth.decorator import authorized
from jupyter_server.base.handlers import APIHandler
from jupyter_server.services.contents.handlers import ContentsHandler
from tornado import httpclient, web

NOT_SHARED = ('The GPU servers do not see this folder, so a job could not read it. Copy it there '
              'with nbos cp, and start the job with nbos run.')


def pass_on(handler: APIHandler, answer: httpclient.HTTPResponse) -> None:
    handler.set_status(answer.code)
    handler.finish(answer.body or None)


class ForwardingHandler(APIHandler):
    """Forwards the requests of the tab "Jobs"."""

    # A job runs code, as a kernel does.
    auth_resource = 'kernels'

    @web.authenticated
    @authorized
    async def get(self, route: str) -> None:
        path = 'api/me' if route == 'me' else f'nbos/{route}?{self.request.query}'
        pass_on(self, await self.settings['nbos_gateway'].request('GET', path))

    @web.authenticated
    @authorized(action='execute')
    async def post(self, route: str) -> None:
        gateway, body = self.settings['nbos_gateway'], self.get_json_body() or {}
        if route == 'jobs':
            root = Path(self.contents_manager.root_dir).resolve()
            body['cwd'] = await gateway.path_of((root / body.get('cwd', '')).resolve(), root)
            if body['cwd'] is None:
                raise web.HTTPError(409, NOT_SHARED)
        pass_on(self, await gateway.request('POST', f'nbos/{route}', body))


class SavingHandler(ContentsHandler):
    """Refuses a stale save with 412, after which the page merges and saves again."""

    @web.authenticated
    @authorized
    async def put(self, path: str = '') -> None:
        model: Any = self.get_json_body() or {}
        manager = self.contents_manager
        if 'replaces' not in model or not await ensure_async(manager.file_exists(path)):
            return await super().put(path)
        current = await ensure_async(manager.get(path, content=False, require_hash=True))
        if model['replaces'] != current['hash']:
            raise web.HTTPError(412, '%s', f'{path} has changed since it was read')
        there = await self.path_at_gateway(path, model)
        if there is None or not await self.save_through_gateway(path, there, model):
            self.finish_save(await ensure_async(manager.save(model, path)))

    async def path_at_gateway(self, path: str, model: dict[str, Any]) -> str | None:
        # jupytext writes both files of a pair, so it must do the saving.
        if model['content']['metadata'].get('jupytext', {}).get('formats'):
            return None
        root = Path(self.contents_manager.root_dir).resolve()
        file = (root / path.lstrip('/')).resolve()
        try:
            folder = await self.settings['nbos_gateway'].path_of(file.parent, root)
        except web.HTTPError as error:
            self.log.warning('%s is saved without NotebookOS: %s', path, error)
            return None
        return None if folder is None else posixpath.join(folder, file.name)

    async def save_through_gateway(self, path: str, there: str, model: dict[str, Any]) -> bool:
        """The gateway holds the lock that agents take. Returns False if it did not write."""
        manager, sent = self.contents_manager, copy.deepcopy(model)
        manager.run_pre_save_hooks(model=sent, path=path)
        request = {name: sent[name] for name in ('type', 'content', 'replaces')}
        try:
            answer = await self.settings['nbos_gateway'].request(
                'PUT', f'api/contents/{quote(there)}', request)
        except web.HTTPError as error:
            self.log.warning('%s is saved without NotebookOS: %s', path, error)
            return False
        if answer.code == 412:
            raise web.HTTPError(412, '%s', f'{path} has changed since it was read')
        if answer.code != 200:
            self.log.warning('%s is saved without NotebookOS: status %d', path, answer.code)
            return False
        manager.check_and_sign(nbformat.from_dict(sent['content']), path)
        saved = await ensure_async(manager.get(path, content=False))
        manager.run_post_save_hooks(model=saved, os_path=str(Path(manager.root_dir, saved['path'])))
        self.finish_save({**saved, 'hash': json.loads(answer.body)['hash']})
        return True

    def finish_save(self, saved: dict[str, Any]) -> None:
        self.finish(json.dumps(saved, default=lambda time: time.isoformat()))
