"""Confines SIGINT to a cell's own execution.

ipykernel raises KeyboardInterrupt anywhere in a request's handler, and then sends no reply. In a
Run All of short cells, an interrupt often arrives just before or after the user's code.
"""

import asyncio
import inspect
import signal
from collections.abc import Callable
from typing import Any

from ..kernel import HELPER, set_handler


class Interrupt:
    # SIGINT has arrived during the current request, outside the user's code.
    is_pending = False


def defer(number: int, frame: object) -> None:
    Interrupt.is_pending = True


def defer_interrupts(kernel: Any) -> None:
    """Defers SIGINT during the agent's requests. Completions and widgets stay interruptible."""
    allow_interrupts = kernel.pre_handler_hook

    def pre_handler_hook() -> None:
        Interrupt.is_pending = False
        if is_from_agent(kernel):
            kernel.saved_sigint_handler = set_handler(signal.SIGINT, defer)
        else:
            allow_interrupts()

    kernel.pre_handler_hook = pre_handler_hook


def is_from_agent(kernel: Any) -> bool:
    request = kernel.get_parent('shell') if hasattr(kernel, 'get_parent') else kernel._parent_header
    if request['msg_type'] == 'execute_request':
        return isinstance((request.get('metadata') or {}).get('nbos'), dict)
    return request['msg_type'].startswith('nbos_')


async def run_interruptibly(execute: Callable[[], Any]) -> dict:
    """Runs a cell and returns its reply, even if the interrupt hits IPython or ipykernel."""
    shell = HELPER.shell
    count, running = shell.execution_count, None
    try:
        try:
            set_handler(signal.SIGINT, signal.default_int_handler)
            if Interrupt.is_pending:
                raise KeyboardInterrupt
            running = execute()
            reply = await running if inspect.isawaitable(running) else running
        finally:
            set_handler(signal.SIGINT, defer)
    except (KeyboardInterrupt, asyncio.CancelledError) as error:
        # The interrupt may have hit the `finally` clause.
        set_handler(signal.SIGINT, defer)
        if inspect.iscoroutine(running):
            running.close()
        shell.showtraceback(exception_only=True)
        reply = {'status': 'error', 'ename': type(error).__name__, 'evalue': '',
                 'traceback': shell._last_traceback or [], 'user_expressions': {}, 'payload': []}
    if reply.get('ename') in ('KeyboardInterrupt', 'CancelledError'):
        # IPython may not have counted the cell yet.
        reply['execution_count'] = count
    return reply
