"""Whether the autograd graph behind a tensor can still be used. Nothing here runs the graph."""

import functools
import types
from typing import Any, NamedTuple

from .side_effects import call_profiled

# A larger graph is not searched to its end, and counts as live.
MOST_NODES = 100_000
# `backward()` frees the saved tensors of all nodes, so a few that are still there tell.
MOST_READS = 32


class Fate(NamedTuple):
    """What `backward()` raises in the process that computed a tensor."""

    is_not_carried: bool
    message: str


class HookInTheWay(BaseException):
    """Reading a saved tensor would have run Python code."""


def search_graph(node: Any) -> 'tuple[Fate | None, list, bool, list]':
    """(what `backward()` raises, None while the graph is of use; the leaves that it would reach;
    whether `backward()` has freed a part of the graph; the nodes that cells have made).

    A `backward()` that fails halfway has given some leaves their gradients. So its error is known
    only when a node that raises stands before every leaf.
    """
    waiting, seen, leaves, reads = [node], set(), [], 0
    refusal = left_behind = None
    while waiting and len(seen) < MOST_NODES:
        node = waiting.pop()
        if node is None or node in seen:
            continue
        seen.add(node)
        if type(node).__name__ == 'AccumulateGrad' and '_nbos_anchor' not in vars(node.variable):
            leaves.append(node.variable)
        known = getattr(type(node), '_nbos_fate', None)
        fate = Fate(*known) if known else refusal_of_node(node) if reads < MOST_READS else None
        if fate is not None and not fate.is_not_carried:
            refusal = refusal or fate
            continue
        left_behind = left_behind or fate
        reads += len(saved_names(type(node)))
        waiting += [each for each, _ in node.next_functions]
    made = [each for each in seen if type(each).__name__ != 'AccumulateGrad']
    fate = left_behind or (None if leaves or waiting else refusal)
    return fate, leaves, refusal is not None, made


@functools.lru_cache(maxsize=1024)
def saved_names(cls: type) -> list:
    names = [name[len('_raw'):] for name in dir(cls) if name.startswith('_raw_saved_')]
    return ['saved_tensors' if name == '_saved_tensors' else name for name in names]


def refusal_of_node(node: Any) -> 'Fate | None':
    """The error of a node whose saved tensors were freed, or changed in place."""
    for name in saved_names(type(node)):
        message = error_of_reading(node, name)
        if message is not None:
            return Fate(False, message)
    return None


def error_of_reading(node: Any, name: str) -> 'str | None':
    """The message of the error that reading a saved tensor raises, or None.

    Unpacking a saved tensor calls its hook, and checkpointing would run a whole forward pass. So a
    profiler stops any Python function before its first instruction.
    """
    try:
        call_profiled(stop_python_code, getattr, node, name)
    except HookInTheWay:
        pass
    except RuntimeError as error:
        # Never return the exception: its traceback refers to the caller's frame, and that cycle
        # would keep the whole capture alive until the next garbage collection.
        return str(error)
    return None


def stop_python_code(frame: types.FrameType, event: str, argument: object) -> None:
    if event == 'call':
        raise HookInTheWay
