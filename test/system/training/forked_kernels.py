"""Kernels as forked processes, so that hundreds of them need only one import of each library.

A `Zygote` holds IPython, the libraries and, unless it is plain, the helper. Its kernels run cells
through the helper's own handlers, without sockets.
"""

import ast
import asyncio
import contextlib
import ctypes
import gc
import importlib
import io
import json
import os
import shutil
import signal
import sys
import tempfile
import traceback
import types
import warnings
from multiprocessing import Pipe
from multiprocessing.connection import Connection
from multiprocessing.reduction import recv_handle, send_handle

HELPER = os.path.join(os.path.dirname(os.path.abspath(__file__)), '../../../live/helper')
LIMIT_S = 240
IMMORTAL = 7 << 29


class KernelDied(Exception):
    pass


def fork(serve):
    """Runs `serve(connection)` in a child; returns its process id and the other end."""
    ours, theirs = Pipe()
    with warnings.catch_warnings():
        warnings.simplefilter('ignore')
        pid = os.fork()
    if pid != 0:
        theirs.close()
        return pid, ours
    try:
        ours.close()
        serve(theirs)
    except EOFError:
        pass
    except BaseException:
        traceback.print_exc()
    os._exit(0)


def receive(connection):
    if not connection.poll(LIMIT_S):
        raise TimeoutError(f'a kernel did not answer within {LIMIT_S} s')
    return connection.recv()


class Zygote:
    def __init__(self, libraries, is_plain, unwatched=frozenset()):
        self.folder = tempfile.mkdtemp(prefix='nbos-training-')
        self.pid, self.connection = fork(
            lambda connection: serve_forks(connection, self.folder, libraries, is_plain, unwatched))

    def kernel(self):
        self.connection.send(None)
        pid = receive(self.connection)
        return Kernel(pid, Connection(recv_handle(self.connection)))

    def empty(self):
        """Removes the files of the last program."""
        for name in ('work', 'blobs', 'spool'):
            shutil.rmtree(os.path.join(self.folder, name), ignore_errors=True)
            os.mkdir(os.path.join(self.folder, name))

    def stop(self):
        os.kill(self.pid, signal.SIGKILL)
        os.waitpid(self.pid, 0)
        shutil.rmtree(self.folder)


class Kernel:
    def __init__(self, pid, connection):
        self.pid, self.connection = pid, connection

    def ask(self, *request):
        self.connection.send(request)
        try:
            return receive(self.connection)
        except EOFError:
            raise KernelDied(f'the kernel died during {request[0]}: {request[1]}') from None

    def stop(self):
        """With the workers of its data loaders."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        self.connection.close()


def serve_forks(connection, folder, libraries, is_plain, unwatched):
    os.environ.update(IPYTHONDIR=os.path.join(folder, 'ipython'), OMP_NUM_THREADS='1')
    from IPython.core.interactiveshell import InteractiveShell
    from traitlets.config import Config

    config, shell_class = Config(HistoryManager={'enabled': False}), InteractiveShell
    if os.environ.get('NBOS_TEST_WIDGETS'):
        # tqdm and Rich show widgets if they find these two signs of Jupyter.
        importlib.import_module('ipykernel.zmqshell')
        shell_class = type('ZMQInteractiveShell', (InteractiveShell,), {})
    shell = shell_class.instance(config=config)
    if shell_class is not InteractiveShell:
        # The displays have times in them.
        shell.display_pub.publish = shell.display_pub.clear_output = lambda *args, **kwargs: None
    shell.showtraceback = lambda *args, **kwargs: None
    # Colouring a traceback that nobody reads takes as long as a whole program.
    shell._format_exception_for_storage = lambda error: {}
    inside = Plain(shell) if is_plain else WithHelper(shell, folder, unwatched)
    for name in libraries:
        importlib.import_module(name)
    # Both import a module when they are first used.
    shell.logger, ast.unparse(ast.Constant(0))  # noqa: B018
    inside.warm_up()
    gc.freeze()
    while True:
        connection.recv()
        with contextlib.suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        pid, end = fork(lambda end: serve_cells(end, inside, folder))
        connection.send(pid)
        send_handle(connection, end.fileno(), 0)
        end.close()


def serve_cells(connection, inside, folder):
    os.setpgid(0, 0)
    os.chdir(os.path.join(folder, 'work'))
    inside.begin()
    while True:
        method, *arguments = connection.recv()
        connection.send(getattr(inside, method)(*arguments))


class Plain:
    def __init__(self, shell):
        self.shell = shell

    def warm_up(self):
        pass

    def begin(self):
        pass

    def shown(self, code):
        """What the cell prints, and the type of its error."""
        with contextlib.redirect_stdout(io.StringIO()) as out, warnings.catch_warnings():
            warnings.simplefilter('ignore')
            error = self.shell.run_cell(code, store_history=True).error_in_exec
        return out.getvalue() + ('' if error is None else f'raised {type(error).__name__}\n'), error

    def run(self, code, count):
        text, error = self.shown(code)
        return {'text': text, 'error': repr(error)[:400], 'notes': '', 'delta': None}


class WithHelper(Plain):
    def __init__(self, shell, folder, unwatched):
        super().__init__(shell)
        self.folder, self.notes = folder, []
        # A class of its own, because the helper gives the kernel's class a special reducer.
        shell.kernel = type('Kernel', (types.SimpleNamespace,), {})(
            session=types.SimpleNamespace(send=self.hear), iopub_socket=None, _parent_header={},
            _topic=str, shell_handlers={'nbos_ping_request': None})
        sys.path.insert(0, HELPER)
        import nbos_helper.install  # noqa: F401 Registers the adapters.
        from nbos_helper.library_tables import LIBRARIES, fingerprint
        from nbos_helper.namespace.capture import Pass
        from nbos_helper.process.ambient import Imports
        from nbos_helper.shell import handlers, records
        del sys.path[0]
        for name in [name for name in sys.modules if name.startswith('nbos_helper')]:
            del sys.modules[name]
        self.handlers, self.records, self.libraries = handlers, records, LIBRARIES
        self.imports, self.fingerprint, self.capture_pass = Imports, fingerprint, Pass
        handlers.add_user_module()
        handlers.handle_setup(
            {'key': '07' * 32, 'directory': folder, 'blobs': os.path.join(folder, 'blobs')})
        LIBRARIES.ignored |= unwatched

    def hear(self, socket, kind, content, parent, ident, metadata=None):
        if kind == 'stream':
            self.notes.append(content['text'])

    def warm_up(self):
        """The first look at the libraries takes longest, and finds nothing.

        Each look counts references to all that libraries hold, so each fork would copy 65 MB.
        Python 3.14 does not count those of immortal objects.
        """
        with self.capture_pass({}, self.records.REGISTRY):
            self.records.REGISTRY.attached()
        self.records.LOADED_PACKAGES.look()
        self.imports.take()
        for table in self.libraries.tables.values():
            table.seen = self.fingerprint((table.entries,))
        for group in self.libraries.groups if sys.version_info[:2] == (3, 14) else ():
            for each in (*group.dicts, *gc.get_referents(*group.dicts)):
                ctypes.c_uint32.from_address(id(each)).value = IMMORTAL

    def begin(self):
        # The tracker of the zygote watches the zygote's pages.
        self.records.TRACKER.__init__()

    def run(self, code, count):
        helper, self.notes = self.handlers.HELPER, []
        helper.cell, helper.is_watched = {'record': 'cell', 'count': count}, True
        # The comparison needs every cell to run, so notes report what a move has lost.
        helper.is_users_cell = True
        self.handlers.take_given({'accepted': 'all'})
        self.handlers.prepare_cell(helper.cell)
        result = {}

        def execute(code):
            result.update(Plain.run(self, code, count))
            return {'status': 'ok' if result['error'] == 'None' else 'error'}

        # The handler never waits, and cells may run event loops of their own.
        try:
            self.handlers.wrap_do_execute(execute)(code).send(None)
            raise asyncio.InvalidStateError('the handler waits')
        except StopIteration as stop:
            reply = stop.value
        helper.cell = None
        return {**result, 'notes': ''.join(self.notes), 'delta': self.delta_of(reply)}

    def delta_of(self, reply, record_name='cell'):
        """Moves the blobs as an agent does."""
        spool, text = os.path.join(self.folder, 'spool'), reply.get('nbos_record')
        for name in os.listdir(spool):
            path = os.path.join(spool, name)
            if name == record_name + '.json':
                with open(path) as file:
                    text = file.read()
            os.replace(path, os.path.join(self.folder, 'blobs', name))
        record = json.loads(text)
        assert record['delta'] is not None, record
        return record['delta']

    def confine(self) -> None:
        self.handlers.confine(os.path.join(self.folder, 'scratch'))

    def apply(self, update):
        return self.records.apply_update(update)['failed']

    def describe(self, ids: list[str]) -> str:
        return self.handlers.handle_describe({'ids': ids, 'units': []})['copies']

    def compare(self, copies: str, versions: dict[str, int]) -> dict[str, str]:
        return self.handlers.handle_compare({'copies': copies, 'versions': versions})['outcomes']

    def collect(self) -> dict | None:
        """The delta since the last record, or None if nothing has changed."""
        name = (self.records.collect_record() or {}).get('record')
        return name and self.delta_of({}, name)
