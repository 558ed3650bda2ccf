"""Takes the GPU tensors out of the local variables of frames that have ended.

All other values stay. A list, a dict or an object is changed only if nothing but those frames
refers to it, so no variable of the notebook and no library can see the change.
"""

from __future__ import annotations

import collections
import gc
import inspect
import sys
import traceback
import types
from collections.abc import Callable, Container, Iterable
from typing import Any

from ..naming import loaded

MAX_OBJECTS = 200_000
# The search does not enter these, because they lead to the whole process.
OPAQUE = (types.ModuleType, type, types.FrameType, types.CodeType, BaseException)
SUSPENDS = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
FRAME_OF = {types.GeneratorType: 'gi_frame', types.CoroutineType: 'cr_frame',
            types.AsyncGeneratorType: 'ag_frame'}
# The GPU arrays of libraries other than PyTorch, by module and class.
ARRAYS = {'cupy': 'ndarray', 'jaxlib._jax': 'ArrayImpl', 'jaxlib.xla_extension': 'ArrayImpl',
          'tensorflow.python.framework.ops': 'EagerTensor',
          'numba.cuda.cudadrv.devicearray': 'DeviceNDArray'}


class FreedTensor:
    """Stands for a tensor that is gone. Any computation with it fails."""

    def __init__(self, shape: tuple) -> None:
        self.freed_shape = shape

    def __repr__(self) -> str:
        return f'<GPU tensor of shape {self.freed_shape}, freed by NotebookOS>'


def chain_of(error: BaseException | None) -> list[BaseException]:
    errors = [error] if error is not None else []
    for each in errors:
        errors += (cause for cause in (each.__cause__, each.__context__)
                   if cause is not None and not any(cause is known for known in errors))
    return errors


def frames_of(error: BaseException | None) -> list[types.FrameType]:
    """The function frames in the tracebacks of an error and of its chained errors."""
    frames = [frame for each in chain_of(error)
              for frame, _ in traceback.walk_tb(each.__traceback__)]
    # Skip a cell's top-level frame, whose locals are the notebook's variables.
    return [frame for frame in frames if frame.f_code.co_flags & inspect.CO_OPTIMIZED
            and not str(frame.f_globals.get('__name__')).startswith('IPython.')]


def classes_of(names: dict[str, str]) -> tuple[type, ...]:
    found = (getattr(loaded(module), name, None) for module, name in names.items())
    return tuple(each for each in found if isinstance(each, type))


def referents(value: object) -> list:
    if type(value) is types.FunctionType:
        return [each for each in (value.__closure__, value.__defaults__) if each]
    found = gc.get_referents(value)[:MAX_OBJECTS // 10]
    if type(value) is not types.FrameType:
        return found
    # Before Python 3.13, a frame has a copy of its variables in a dict, which a debugger keeps
    # after it has ended. Count that copy as a part of the frame.
    copy = value.f_locals
    tables = (value.f_globals, value.f_builtins, copy)
    return [each for each in found if not any(each is table for table in tables)] + (
        list(copy.values()) if type(copy) is dict else [])


def reach(roots: Iterable[object], known: Container[int] = ()) -> dict[int, Any]:
    """The objects that the roots lead to, by id, without those that are `known`.

    Follows the garbage collector's references, so that no code of the values runs.
    """
    arrays = classes_of({'torch': 'Tensor', **ARRAYS})
    # IPython's `exit` and `quit` lead to the shell.
    opaque = OPAQUE + classes_of({'IPython.core.interactiveshell': 'InteractiveShell'})
    reached: dict[int, Any] = {}
    found = list(roots)
    for value in found:
        if id(value) in reached or id(value) in known or issubclass(type(value), opaque):
            continue
        reached[id(value)] = value
        if len(found) < MAX_OBJECTS and not issubclass(type(value), arrays):
            found += referents(value)
    return reached


def reach_only_from(frames: list[types.FrameType], variables: dict) -> dict[int, Any]:
    """The objects of the frames that the notebook's variables are not known to lead to."""
    return reach((each for frame in frames for each in referents(frame)),
                 reach(variables.values()))


def owned_by(frames: list[types.FrameType], objects: dict[int, Any]) -> set[int]:
    """The ids of those objects that nothing but the frames leads to.

    As in the garbage collector, an object is in use elsewhere if it has more references than the
    frames and the other objects account for.
    """
    inner = collections.Counter(id(each) for holder in (*frames, *objects.values())
                                for each in referents(holder))
    # The probe shows how many references this function itself holds while it counts.
    objects[0] = object()
    outer = {key: sys.getrefcount(objects[key]) - inner[key] for key in objects}
    del objects[0]
    own = outer.pop(0)
    shared = [key for key, count in outer.items() if count > own]
    owned = set(objects).difference(shared)
    for key in shared:
        inside = owned.intersection(map(id, referents(objects[key])))
        owned -= inside
        shared += inside
    return owned


def is_other_gpu_array(value: Any, arrays: tuple[type, ...]) -> bool:
    if not issubclass(type(value), arrays):
        return False
    if getattr(value, 'is_deleted', bool)():
        return False
    # JAX and TensorFlow use the same class on the CPU.
    return 'cpu' not in str(getattr(value, 'device', '')).lower()


def other_libraries_bytes(frames: list[types.FrameType], variables: dict) -> int:
    arrays = classes_of(ARRAYS)
    return sum(getattr(each, 'nbytes', None) or each.shape.num_elements() * each.dtype.size
               for each in reach_only_from(frames, variables).values()
               if is_other_gpu_array(each, arrays) and 0 not in each.shape)


def replacements_in(objects: dict[int, Any]) -> dict[int, object]:
    """What takes the place of each object that keeps GPU memory, by its id."""
    arrays, tensors = classes_of(ARRAYS), classes_of({'torch': 'Tensor'})
    replacements: dict[int, object] = {}
    for key, value in objects.items():
        is_tensor = issubclass(type(value), tensors)
        if value.is_cuda if is_tensor else is_other_gpu_array(value, arrays):
            replacements[key] = FreedTensor(tuple(value.shape))
        elif is_tensor and value.grad_fn is not None:
            # A loss on the CPU keeps the activations of its autograd graph.
            replacements[key] = value.detach()
    return replacements


def ended(frames: list[types.FrameType]) -> list[types.FrameType]:
    """Leaves out the frames that run in another thread, or belong to a suspended generator."""
    living: set[int] = set()
    for frame in sys._current_frames().values():
        while frame is not None:
            living.add(id(frame))
            frame = frame.f_back
    if any(frame.f_code.co_flags & SUSPENDS for frame in frames):
        living.update(id(getattr(each, FRAME_OF[type(each)])) for each in gc.get_objects()
                      if type(each) in FRAME_OF)
    return list({id(frame): frame for frame in frames if id(frame) not in living}.values())


def free_tensors(error: BaseException | None, variables: dict) -> bool:
    """Replaces the traceback's references to GPU tensors. Returns whether there were any."""
    frames = ended(frames_of(error))
    has_tensors, new_locals = take_tensors(frames, variables)
    for each in chain_of(error):
        previous, entry = None, each.__traceback__
        while entry is not None:
            if id(entry.tb_frame) in new_locals:
                entry = entry_with(entry, new_locals[id(entry.tb_frame)])
                if previous is None:
                    each.__traceback__ = entry
                else:
                    previous.tb_next = entry
            previous, entry = entry, entry.tb_next
    return has_tensors


def entry_with(entry: types.TracebackType, names: dict) -> types.TracebackType:
    """A traceback entry for the same line, whose frame has these local variables.

    Python has no way to rebind a variable of an ended frame that also releases the old value.
    """
    old, line = entry.tb_frame.f_code, entry.tb_lineno or 0
    source = '\n' * (line - old.co_firstlineno) + '__import__("sys")._getframe()'
    code = compile(source, old.co_filename, 'eval')
    code = code.replace(co_name=old.co_name, co_firstlineno=old.co_firstlineno)
    frame = eval(code, entry.tb_frame.f_globals, names)
    return types.TracebackType(entry.tb_next, frame, frame.f_lasti, line)


def take_tensors(frames: list[types.FrameType], variables: dict) -> tuple[bool, dict[int, dict]]:
    """Returns whether the frames had GPU tensors, and the new variables of each emptied frame."""
    objects = reach_only_from(frames, variables)
    owned = owned_by(frames, objects)
    replacements = replacements_in(objects)

    def replaced(value: Any) -> Any:
        if id(value) in owned and issubclass(type(value), tuple) and id(value) not in replacements:
            replacements[id(value)] = value
            items = [replaced(each) for each in tuple.__iter__(value)]
            if any(new is not old for new, old in zip(items, tuple.__iter__(value))):
                # A struct sequence, such as the result of `topk`, has a constructor of its own.
                kind = type(value)
                replacements[id(value)] = (kind(items) if hasattr(kind, 'n_sequence_fields')
                                           else tuple.__new__(kind, items))
        return replacements.get(id(value), value)

    has_tensors = bool(replacements)
    for key in owned:
        replace_inside(objects[key], replaced)
    new_locals = {}
    for frame in frames:
        old = dict(frame.f_locals)
        # A free variable lives in a cell, which a living function may share.
        new = {name: value if name in frame.f_code.co_freevars else replaced(value)
               for name, value in old.items()}
        if any(new[name] is not old[name] for name in old):
            new_locals[id(frame)] = new
            frame.clear()
            # Before Python 3.13, the variables also have a copy in this dictionary.
            if isinstance(frame.f_locals, dict):
                frame.f_locals.clear()
    return has_tensors, new_locals


def replace_inside(holder: Any, replaced: Callable[[Any], Any]) -> None:
    """Changes the holder through its built-in base class, so that none of its own code runs."""
    changes = {id(old): new for old in referents(holder) if (new := replaced(old)) is not old}
    if not changes:
        return
    kind = type(holder)
    if kind is types.CellType:
        holder.cell_contents = replaced(holder.cell_contents)
    for base in list, collections.deque:
        for at, value in enumerate(list(base.__iter__(holder)) if issubclass(kind, base) else ()):
            base.__setitem__(holder, at, replaced(value))
    if issubclass(kind, dict):
        base = collections.OrderedDict if issubclass(kind, collections.OrderedDict) else dict
        for key, value in list(dict.items(holder)):
            if id(key) in changes or id(value) in changes:
                base.__setitem__(holder, replaced(key), replaced(value))
            # An optimizer's state has the parameters as its keys.
            if id(key) in changes:
                base.__delitem__(holder, key)
    # Since Python 3.11, an object can hold its attributes without a dict.
    if kind.__dictoffset__ and kind is not types.FunctionType:
        fields = object.__getattribute__(holder, '__dict__')
        fields.update({name: replaced(value) for name, value in fields.items()})
