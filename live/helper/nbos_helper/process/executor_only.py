"""Signal handlers and resource limits. A standby holds them back until it runs a cell.

Otherwise a handler that saves a checkpoint on SIGTERM would also run in every standby, and a limit
on memory could keep the variables from loading.
"""

import contextlib
import resource
import signal
import sys
import types

from ..pickling.pickler import SlowCodeWatch
from ..support import place
from .libraries import is_users

HANDLERS_AND_LIMITS = 'signal handlers and resource limits'
SIGNALS = {name: getattr(signal, name) for name in
           'SIGALRM SIGHUP SIGPROF SIGQUIT SIGTERM SIGUSR1 SIGUSR2 SIGVTALRM SIGXCPU'.split()}
# Without RLIMIT_CPU, which counts from the start of each process.
LIMITS = {name: getattr(resource, 'RLIMIT_' + name) for name in
          'AS CORE DATA FSIZE MEMLOCK NOFILE NPROC STACK'.split()}
# `signal.getsignal` without its slow conversion to enums.
get_handler = sys.modules['_signal'].getsignal


def handler_of(number: int) -> object:
    """During a capture, the pickler's watchdog has replaced the handler of SIGALRM."""
    handler = get_handler(number)
    owner = handler.__self__ if type(handler) is types.MethodType else None
    return owner.before if type(owner) is SlowCodeWatch else handler


def soft_limits() -> dict:
    return {name: resource.getrlimit(number)[0] for name, number in LIMITS.items()}


def set_soft_limit(number: int, soft: int) -> None:
    """The hard limit is the host's, and caps the soft one."""
    hard = resource.getrlimit(number)[1]
    finite = [each for each in (soft, hard) if each != resource.RLIM_INFINITY]
    resource.setrlimit(number, (min(finite, default=hard), hard))


def hard_limits() -> dict[str, object]:
    hard = {name: resource.getrlimit(number)[1] for name, number in LIMITS.items()}
    return {**hard, 'CPU': resource.getrlimit(resource.RLIMIT_CPU)}


FIRST_HARD_LIMITS = hard_limits()


def process_only_reasons() -> list[str]:
    """The limits and timers that cannot be given to another process."""
    reasons = [f'the limit RLIMIT_{name} is set for this process only'
               for name, _ in sorted(hard_limits().items() - FIRST_HARD_LIMITS.items())]
    timers = (signal.ITIMER_REAL, signal.ITIMER_VIRTUAL, signal.ITIMER_PROF)
    return reasons + ['an alarm is pending'] * any(signal.getitimer(each)[0] for each in timers)


@place(HANDLERS_AND_LIMITS)
class ExecutorOnly:
    """name of a signal → the user's handler; name of a resource → its changed soft limit."""

    first_limits = soft_limits()
    first_handlers = {name: get_handler(number) for name, number in SIGNALS.items()}
    held_back: 'dict | None' = None
    # The last value. It is replaced only by a different one, which tells a capture to save it.
    last: dict = {}

    @staticmethod
    def in_effect() -> dict:
        handlers = {name: handler_of(number) for name, number in SIGNALS.items()}
        found = {name: each for name, each in handlers.items()
                 if each is not ExecutorOnly.first_handlers[name]
                 and (is_users(each) if callable(each) else each == signal.SIG_IGN)}
        found.update(sorted(soft_limits().items() - ExecutorOnly.first_limits.items()))
        return found

    @staticmethod
    def take() -> dict:
        found = ExecutorOnly.held_back or ExecutorOnly.in_effect()
        # Once there were some, their absence is recorded too.
        if (found or ExecutorOnly.last) and {'': None, **found} != ExecutorOnly.last:
            ExecutorOnly.last = {'': None, **found}
        return ExecutorOnly.last

    @staticmethod
    def give(value: dict) -> None:
        ExecutorOnly.held_back = ExecutorOnly.last = value

    @staticmethod
    def install() -> None:
        wanted, ExecutorOnly.held_back = ExecutorOnly.held_back, None
        if wanted is None:
            return
        for name in {*wanted, *ExecutorOnly.in_effect()}:
            if name in SIGNALS:
                signal.signal(SIGNALS[name], wanted.get(name, signal.SIG_DFL))
            elif name in LIMITS:
                # macOS refuses some values below the hard limit.
                with contextlib.suppress(ValueError):
                    set_soft_limit(LIMITS[name], wanted.get(name, ExecutorOnly.first_limits[name]))
