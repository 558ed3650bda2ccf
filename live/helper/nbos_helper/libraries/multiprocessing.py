"""multiprocessing: the start method, and processes, pools and pipes that have ended."""

import functools
import os
import threading
import types
from typing import Any

from ..pickling.calls import Call, with_attributes
from ..pickling.ended import ends_when, has_ended, reduce_ended, reduce_unusable
from ..support import SERVICE_PROCESSES, Accessors, settings_of
from ..wire import make_thread

# Callable without an effect, like a finalizer that has run.
NO_FINALIZER = type(None)
SERVICE_PROCESSES.update(
    (b'multiprocessing.resource_tracker', b'multiprocessing.forkserver', b'semaphore_tracker'))
ends_when(lambda pipe: pipe.closed, 'multiprocessing.connection.Connection')
ends_when(lambda queue: queue._closed, 'multiprocessing.queues.Queue')
ends_when(lambda pool: pool._shutdown_thread and not pool._pending_work_items,
          'concurrent.futures.process.ProcessPoolExecutor')
ends_when(lambda proxy: has_ended(proxy._manager),
          'multiprocessing.managers.BaseProxy')(reduce_unusable)


@ends_when(lambda manager: manager._state.value == manager._state.SHUTDOWN,
           'multiprocessing.managers.BaseManager')
def reduce_manager(pickler: Any, manager: Any) -> tuple:
    return reduce_ended(pickler, manager, shutdown=NO_FINALIZER)


@ends_when(lambda child: child.returncode is not None, 'multiprocessing.popen_fork.Popen')
def reduce_child(pickler: Any, child: Any) -> tuple:
    """The finalizer closes descriptors, whose numbers mean other files in another process."""
    return reduce_ended(pickler, child, finalizer=None)


@ends_when(lambda process: process._closed or process.exitcode is not None,
           'multiprocessing.process.BaseProcess')
def reduce_process(pickler: Any, process: Any) -> tuple:
    """Only the parent may call `join` and `is_alive`, so the loading process becomes the parent."""
    return reduce_ended(
        pickler, process, _parent_pid=Call(os.getpid), _config={'daemon': process.daemon})


@ends_when(lambda pool: pool._state == 'TERMINATE' or (pool._state == 'CLOSE' and not pool._cache),
           'multiprocessing.pool.Pool')
def reduce_pool(pickler: Any, pool: Any) -> tuple:
    """The threads of a closed pool may still be on their way out, and `join` must find some."""
    thread = Call(make_thread, threading.Thread, 'pool', True, None, True)
    return reduce_ended(pickler, pool, _pool=[], _cache={}, _terminate=NO_FINALIZER,
                        _worker_handler=thread, _task_handler=thread, _result_handler=thread)


@ends_when(lambda result: result.ready(), 'multiprocessing.pool.ApplyResult')
def reduce_result(pickler: Any, result: Any) -> tuple:
    return with_attributes(result, _pool=None, _cache={})


@ends_when(lambda results: results._index == results._length, 'multiprocessing.pool.IMapIterator')
def reduce_results(pickler: Any, results: Any) -> tuple:
    return with_attributes(results, _pool=None, _cache={})


@settings_of('multiprocessing')
def of_multiprocessing(module: types.ModuleType) -> Accessors:
    yield ('start method', functools.partial(module.get_start_method, allow_none=True),
           functools.partial(module.set_start_method, force=True))
