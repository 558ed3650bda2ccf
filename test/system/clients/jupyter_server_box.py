"""A pytest plugin that points the REST tests of Jupyter Server at a running NotebookOS.

The tests come from Jupyter Server's source distribution, which `.ci/install jupyter` fetches. These
fixtures stand in for those of pytest-jupyter, which would start a server in this process.
"""

import json
import os
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

import pytest
from tests.conftest import contents, folders  # noqa: F401
from tests.utils import sample_kernel_json, some_resource
from tornado.httpclient import AsyncHTTPClient, HTTPRequest
from tornado.websocket import websocket_connect

URL = os.environ['NBOS_URL']
HEADERS = {'Authorization': f'token {os.environ["NBOS_TOKEN"]}'}
WORKSPACE = Path(os.environ['NBOS_WORKSPACE'])
DATA = Path(os.environ['JUPYTER_DATA_DIR'])

# By the beginning of a test's name: why it does not suit.
LEFT_OUT = {
    'test_regression_is_hidden': "changes the server's settings in its process",
    'test_create_bad': "changes the server's settings in its process",
    'test_create_session_duplicate_kernel_id': 'replaces a method of the server',
    'test_resolve_path': '/api/resolvePath is not offered',
    'test_create_deprecated': 'asks for a kernel whose id is no UUID',
}


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = [item for item in items if not item.name.startswith(tuple(LEFT_OUT))]


def ask(path: str, method: str = 'GET') -> bytes:
    with urlopen(Request(URL + path, headers=HEADERS, method=method)) as answer:
        return answer.read()


def address(parts: tuple[str, ...], params: dict | None) -> str:
    path = '/'.join(quote(part.strip('/')) for part in parts if part.strip('/'))
    return f'{URL}/{path}?{urlencode(params or {})}'


@pytest.fixture(autouse=True)
def empty_system() -> Iterator[None]:
    yield
    for kernel in json.loads(ask('/api/kernels')):
        ask(f'/api/kernels/{kernel["id"]}?final', 'DELETE')
    for path in WORKSPACE.iterdir():
        if path.is_file():
            path.unlink()
        elif path.name != '.nbos':
            shutil.rmtree(path)


@pytest.fixture
def jp_fetch():
    def fetch(*parts: str, params: dict | None = None, **options):
        url = address(parts, params)
        request = HTTPRequest(url, headers=HEADERS, request_timeout=120, **options)
        return AsyncHTTPClient().fetch(request)

    return fetch


@pytest.fixture
def jp_ws_fetch():
    def connect(*parts: str, params: dict | None = None):
        url = address(parts, params).replace('http', 'ws', 1)
        return websocket_connect(HTTPRequest(url, headers=HEADERS))

    return connect


@pytest.fixture
def jp_kernelspecs() -> None:
    for name in ('sample', 'sample2', 'bad'):
        folder = DATA / 'kernels' / name
        folder.mkdir(parents=True, exist_ok=True)
        argv = {'argv': ['/nonexistent', '{connection_file}']} if name == 'bad' else {}
        (folder / 'kernel.json').write_text(json.dumps({**sample_kernel_json, **argv}))
        (folder / 'resource.txt').write_text(some_resource)
    late = time.monotonic() + 60
    while b'"bad"' not in ask('/api/kernelspecs') and time.monotonic() < late:
        time.sleep(0.05)


def constant(value: object, name: str):
    return pytest.fixture(lambda: value, name=name)


# What tests look up before they decide that the server has no pending kernels.
KERNELS = SimpleNamespace(default_kernel_name='python3', get_kernel=lambda kernel: None)
server = constant(SimpleNamespace(kernel_manager=KERNELS), 'jp_serverapp')
root = constant(WORKSPACE, 'jp_root_dir')
root_of_contents = constant(WORKSPACE, 'contents_dir')
data = constant(DATA, 'jp_data_dir')
base = constant('/', 'jp_base_url')
port = constant(int(URL.rpartition(':')[2]), 'jp_http_port')
header = constant(HEADERS, 'jp_auth_header')
