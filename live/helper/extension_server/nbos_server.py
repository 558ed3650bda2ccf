"""Runs Jupyter Server for extensions. The gateway keeps sign-in, files and terminals."""

from __future__ import annotations

import importlib.util
import logging
import socket
from pathlib import Path
from typing import Any

from jupyter_server.auth import IdentityProvider, User
from jupyter_server.base.handlers import APIHandler
from jupyter_server.serverapp import ServerApp
from nbos_kernels import start_kernels_through
from nbos_link import GatewayLink
from nbos_programs import LaunchedPrograms
from tornado import web
from traitlets import Unicode
from traitlets.config import Config

# These serve what the gateway serves itself, and would only cost memory.
REPLACED = ['jupyterlab', 'notebook', 'nbclassic', 'jupyter_server_terminals', 'nbos_jupyter']


class OwnerIdentity(IdentityProvider):
    """Admits every request. Only the owner can open the socket, and the gateway has checked her."""

    username = Unicode(config=True)

    def get_user(self, handler: web.RequestHandler) -> User:
        return User(self.username)

    def is_token_authenticated(self, handler: web.RequestHandler) -> bool:
        return True


class LoadFailures(logging.Handler):
    """Collects why extensions did not load, which Jupyter Server only writes to its log."""

    def __init__(self, modules: list[str]) -> None:
        super().__init__(logging.WARNING)
        self.modules = modules
        self.reasons = {name: 'it is not installed where kernels run' for name in modules
                        if importlib.util.find_spec(name.split('.')[0]) is None}

    def emit(self, record: logging.LogRecord) -> None:
        if isinstance(record.args, tuple) and record.args and record.args[0] in self.modules:
            self.reasons.setdefault(str(record.args[0]), str(record.args[-1]))


class TextNotebookHandler(APIHandler):
    """Converts notebooks to text and back with jupytext. The gateway reads and writes the files."""

    @web.authenticated
    def post(self) -> None:
        import jupytext
        import nbformat
        from jupytext.config import load_jupytext_config

        request: Any = self.get_json_body()
        path = Path(self.contents_manager.root_dir, request['path'])
        try:
            options = {'fmt': request['format'], 'config': load_jupytext_config(str(path))}
            if 'text' in request:
                converted = nbformat.writes(jupytext.reads(request['text'], **options))
            else:
                converted = jupytext.writes(nbformat.reads(request['notebook'], 4), **options)
        except Exception as error:
            raise web.HTTPError(400, '%s', f'jupytext: {error}') from error
        self.finish({'converted': converted if converted.endswith('\n') else f'{converted}\n'})


def config_of(settings: dict[str, Any], http_socket: Path) -> Config:
    """The settings that a user's configuration, written for another Jupyter, must not change."""
    return Config({
        'ServerApp': {
            'sock': str(http_socket), 'port': ServerApp.port.default_value or 8888,
            'certfile': '', 'keyfile': '', 'open_browser': False,
            'base_url': settings['baseUrl'], 'root_dir': settings['root'],
            'identity_provider_class': OwnerIdentity, 'allow_root': True,
            'allow_remote_access': True, 'allow_origin': '*', 'disable_check_xsrf': True,
            'terminals_enabled': False,
            # The gateway checks the origin of requests, and says who may frame these pages.
            'tornado_settings': {
                'xsrf_cookies': False, 'headers': {'Content-Security-Policy': 'frame-ancestors *'}},
            'jpserver_extensions': {
                **dict.fromkeys(settings['modules'], True),
                **dict.fromkeys(REPLACED + settings['leftOut'], False)}},
        'IdentityProvider': {'token': '', 'username': settings['user']},
        # Voila leaves its kernel behind if its page has not finished loading.
        'MappingKernelManager': {'cull_idle_timeout': 120, 'cull_interval': 30},
        'GatewayClient': {'url': ''},
        'LanguageServerManager': {'virtual_documents_dir': settings['virtualDocuments']},
    })


def serve(settings: dict[str, Any], http_socket: Path, listener: socket.socket) -> None:
    programs = LaunchedPrograms()
    link = GatewayLink(listener, programs)
    start_kernels_through(link, http_socket.parent)
    app = ServerApp.instance(config=config_of(settings, http_socket))
    failures = LoadFailures(settings['modules'])
    app.log.addHandler(failures)
    app.initialize([])
    app.log.removeHandler(failures)
    app.web_app.add_handlers('.*', [(f'{app.base_url}nbos/text-notebook', TextNotebookHandler)])
    programs.watch()
    app.io_loop.add_callback(link.start, failures.reasons)
    app.start()
