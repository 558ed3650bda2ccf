"""What pickles of state refer to by name.

Stored states outlive the helper that wrote them, so nothing here is renamed or removed, and each
function goes on taking the arguments that it took. What is new gets a new name.
"""

import array
import functools
import gc
import importlib
import io
import os
import sys
import types
import weakref

from ..class_making import fill_class, set_attribute
from ..naming import WIRE_MODULE
from .arrays import (  # noqa: F401 Pickles look for them here.
    make_array_owner, make_array_view, make_storage, set_array_state, storage_on_array,
)
from .caches import make_remembering, set_remembered  # noqa: F401 Pickles look for them here.
from .cards import NeedsCards
from .code import load_code  # noqa: F401 Pickles look for it here.
from .csv import LinesLeft, csv_reader, csv_writer  # noqa: F401 Pickles look for them here.
from .elements import (  # noqa: F401 Pickles look for them here.
    element_at, parse_element, tree_of,
)
from .errors import make_error, set_error  # noqa: F401 Pickles look for them here.
from .files import make_memmap, open_again  # noqa: F401 Pickles look for them here.
from .libraries import (  # noqa: F401 Pickles look for them here.
    NAMED_FILES, make_dispatcher, make_mapped_table, register_generic_model, set_dispatcher,
    set_each_plain,
)
from .modules import (  # noqa: F401 Pickles look for them here.
    ORIGINALS, ModuleSpace, list_module, make_lazy_import, original_function,
)
from .idle import (  # noqa: F401 Pickles look for them here.
    connect_again, ended_future, idle_pool, make_context_variable, make_local, make_lock,
    make_thread, set_context_variable, set_factories, set_loose,
)
from .objects import (  # noqa: F401 Pickles look for them here.
    ended_cursor, ended_generator, is_blank, library_table, make_alias, make_prepared,
    register_pytree, set_alias, set_items, set_own_dict, set_whole, with_64_bits,
)
from .operators import (  # noqa: F401 Pickles look for them here.
    make_operator, operator_named, set_operator,
)
from .placeholders import (  # noqa: F401 Pickles look for them here.
    NotCarriedError, Placeholder, refuse_use,
)
from .training import (  # noqa: F401 Pickles look for them here.
    IdleWorkers, call, graph_left_behind, in_inference_mode, set_scheduled, set_tensor,
    without_graph,
)

# Under this name pickles know the module. It is in sys.modules only while one is written, because
# pickle insists; reading never asks for it.
MODULE_NAME = WIRE_MODULE
# The Load of apply.py that is under way.
LOADING = None


class Absent:
    """In the place of a value that a module has no more."""


# While state is applied sys.stdout is a sink.
STREAMS = {name: getattr(sys, name) for name in ('stdin', 'stdout', 'stderr')}


def standard_stream(name):
    return STREAMS.get(name) or getattr(sys, name)


def closed_file(kind, name):
    """A file that was closed, as `with open(…) as f` leaves it, with its name."""
    raw = io.FileIO(os.devnull, 'r+')
    raw.name = name
    file = raw
    if kind != 'FileIO':
        file = getattr(io, kind if kind in ('BufferedWriter', 'BufferedRandom')
                       else 'BufferedReader')(raw)
    if kind == 'TextIOWrapper':
        file = io.TextIOWrapper(file)
    file.close()
    return file


def make_function(code, space, closure):
    if space is None:
        space = LOADING.user_ns
    elif isinstance(space, str):
        space = importlib.import_module(space).__dict__
    return types.FunctionType(code, space, code.co_name, None, closure)


class ComputedAnnotations:
    """The `__annotate__` of a function whose annotations had been read when it was saved.

    Setting `__annotations__` would clear `__annotate__`, which `functools.wraps` copies.
    """

    def __init__(self, annotations: dict) -> None:
        self.annotations = annotations

    def __call__(self, form: int) -> dict:
        if form != 1:
            # Python then derives the other formats from the values.
            raise NotImplementedError(form)
        return self.annotations


def set_function(function, state):
    for key, value in state.items():
        if key == 'dict':
            function.__dict__.update(value)
        elif key in ('name', 'qualname', 'module') and type(value) is str:
            # As names of code are: else the next pickle would differ.
            setattr(function, f'__{key}__', sys.intern(value))
        else:
            setattr(function, f'__{key}__', value)


def make_cell():
    return types.CellType()


def set_cell(cell, state):
    cell.cell_contents = state[0]


def import_named(name, submodules):
    module = importlib.import_module(name)
    for each in submodules:
        if each not in sys.modules:
            try:
                importlib.import_module(each)
            except NeedsCards:
                raise
            except Exception:
                # made by other means than an import; the package itself is there
                pass
    return module


def user_module():
    return sys.modules['__main__']


def user_namespace():
    return LOADING.user_ns


def the_shell():
    return sys.modules['IPython'].get_ipython()


def part_of_shell(name, mime=None):
    part = getattr(the_shell(), name)
    return part if mime is None else part.formatters[mime]


def make_cached_property(function, name):
    value = functools.cached_property(function)
    value.attrname = name
    return value


def set_lru_cache(wrapper, state):
    vars(wrapper).update(state)


def view_of(mapping, kind):
    return getattr(mapping, kind)()


def make_weakref(target):
    if target is None:
        target = Placeholder('object', 'it was gone')
    return weakref.ref(target)


def make_weak_container(cls):
    return cls()


def fill_weak_container(container, content):
    container.update(content)


def made_once(key, kind, arguments, options):
    once = LOADING.registry.once
    if key not in once:
        once[key] = kind(*arguments, **options)
        once[key].__module__ = '__main__'
    return once[key]


def make_array(typecode, content):
    value = array.array(typecode)
    value.frombytes(content)
    return value


def make_log_handler(cls):
    return cls.__new__(cls)


def set_log_handler(handler, state):
    vars(handler).update(state)
    handler.createLock()


def dataclass_sentinel(name):
    import dataclasses

    return getattr(dataclasses, name)


def make_sentinel(name: str, module: object, shown: str) -> object:
    value = importlib.import_module('builtins').sentinel(name, repr=shown)
    value.__module__ = module
    return value


def the_environment():
    return os.environ


def match_again(pattern, way, text, start, end):
    return getattr(pattern, way)(text, start, end)


class CarriedHash:
    """What a hash object of hashlib had come to."""

    def __init__(self, name, digest, block_size):
        self.name = name
        self.block_size = block_size
        self.digest_size = len(digest)
        self._digest = digest

    def digest(self):
        return self._digest

    def hexdigest(self):
        return self._digest.hex()

    def copy(self):
        return self

    def update(self, data):
        __tracebackhide__ = True
        refuse_use(Placeholder(f'the inner state of hash {self.name}', 'only its result did'))


def make_bare(cls):
    """An instance without its `__new__`, made by the first class that is not written in Python."""
    base = next(each for each in cls.__mro__ if '__new__' in vars(each)
                and not isinstance(vars(each)['__new__'], staticmethod))
    return base.__new__(cls)


def set_plain(obj, state):
    vars(obj).update(state)


def set_cached(wrapper, state):
    """An lru_cache without limit: its attributes, and what it knows already."""
    attributes, known = state
    vars(wrapper).update(attributes)
    cache_of(wrapper).update(known)


def cache_of(wrapper):
    return next(each for each in gc.get_referents(wrapper)
                if type(each) is dict and each is not vars(wrapper))


def named_type(name):
    return getattr(types, name)


def class_by_id(class_id):
    return LOADING.class_of(class_id)


class ClassContent:
    """Stands for a class's content in the pickle of a unit."""

    __slots__ = ('class_id', 'cls')

    def __init__(self, class_id, cls):
        self.class_id = class_id
        self.cls = cls


def class_methods(class_id, methods):
    cls = LOADING.class_of(class_id)
    for name, value in methods.items():
        set_attribute(cls, name, value)
    return ClassContent(class_id, cls)


def class_rest(content, state):
    fill_class(content.cls, *state)
    register_generic_model(content.cls)


def class_registered(content, state):
    """As `class_rest`, for a class that JAX knows as a pytree."""
    class_rest(content, state[0])
    register_pytree(content.cls, *state[1])


def set_class_cell(cell, cls):
    """Annotations inside a class look names up in the dict of the class itself."""
    cell.cell_contents = gc.get_referents(type.__dict__['__dict__'].__get__(cls))[0]


def make_tensor(memory, dtype, offset, size, stride, requires_grad, is_parameter, device):
    torch = importlib.import_module('torch')
    device = LOADING.uploads.device(device)
    tensor = torch.empty(0, dtype=dtype, device=device)
    tensor.set_(LOADING.uploads.storage(memory, device), offset, size, stride)
    if is_parameter:
        tensor = torch.nn.Parameter(tensor, requires_grad)
    elif requires_grad:
        tensor.requires_grad_()
    return tensor


def as_subclass(cls, made):
    """torch's own pickle turns a leaf into a result, and a subclass of Parameter into Parameter."""
    plain = make_tensor(*made)
    return importlib.import_module('torch').Tensor._make_subclass(cls, plain, plain.requires_grad)


def make_torch_generator(device, state):
    # Raises without a lease. A generator of a card cannot fall back to the CPU.
    LOADING.uploads.device(device)
    generator = importlib.import_module('torch').Generator(device)
    generator.set_state(state)
    return generator


def make_computed(make, arguments, name, fate, leaves):
    """A tensor with the values that `make` gives, and a `grad_fn` of that name that raises."""
    return without_graph(make(*arguments), name, fate, leaves)


def make_result(made, leaves, gradients):
    """A result of an earlier release. Its stored gradients are first derivatives only, and pass
    no hook, so they are not used."""
    fate = True, graph_left_behind([])
    return make_computed(make_tensor, made, 'ComputedBackward', fate, leaves)


def library_object(module, name):
    return getattr(importlib.import_module(module), name)


for _each in list(vars().values()):
    if str(getattr(_each, '__module__', None)).startswith(__name__):
        _each.__module__ = MODULE_NAME
