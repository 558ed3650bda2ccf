"""Follows everything that code can reach, and raises MayUseGpu at the first unknown thing.

The walk ignores the order of statements. Of an object it visits all that the object holds, and all
methods of the user's classes. Of a module it visits each attribute that any reached code mentions.
It calls no code of the user's.
"""

from __future__ import annotations

import builtins
import gc
import itertools
import sys
import time
import types
import weakref
from collections import deque
from collections.abc import Iterable
from typing import Any

from ..kernel import HELPER
from ..lazy_imports import LAZY_IMPORT, read_lazy_import
from ..naming import is_users_module, loaded, module_names, type_name
from ..wire import Placeholder
from .cpu_torch import (
    DEVICE_ATTRIBUTES, OPERATOR, defaults_to_cpu, is_cpu_torch, keyword_in, names_device,
)
from .known import INERT_TYPES, OPAQUE_TYPES, UNSAFE_BUILTINS, UNSAFE_NAMES, MayUseGpu, is_known
from .source import Cell, Mentions, mentions_in, mentions_of

# CPU time of the thread, so that the answer does not depend on the host's load.
CHECK_SECONDS = 0.25
# Items of a container between two looks at the clock.
BATCH = 50_000
# A larger container holds data, and is not searched for the name of a device.
MOST_SETTINGS = 1_000
MOST_LISTED = 5_000_000
SCALARS = frozenset((type(None), bool, int, float, complex, str, bytes, bytearray, range))
SEQUENCES = (list, tuple, set, frozenset, deque)
DEFINITIONS = (types.ModuleType, types.FunctionType, type)
DESCRIPTORS = (types.MethodDescriptorType, types.WrapperDescriptorType,
               types.ClassMethodDescriptorType)
HEAP_TYPE = 1 << 9
ABSENT = object()


def class_names(cls: type) -> Any:
    """The namespace of a class, read without its metaclass."""
    return type.__dict__['__dict__'].__get__(cls)


def ancestors(cls: type) -> tuple[type, ...]:
    return type.__dict__['__mro__'].__get__(cls)


def imported(path: str) -> object:
    """What importing this dotted name gives if that runs no code, else ABSENT."""
    owner, _, name = path.rpartition('.')
    found = module_names(loaded(owner)).get(name, ABSENT)
    return loaded(path) or ABSENT if found is ABSENT else found


class Walk:
    def __init__(self, cell: Cell) -> None:
        self.cell = cell
        self.deadline = time.thread_time() + CHECK_SECONDS
        # Each value that is left to visit, with the name by which the cell reaches it.
        self.pending: deque[tuple[object, str]] = deque()
        self.root = ''
        # Keeps the objects alive, so that their ids stay unique.
        self.seen: dict[int, object] = {}
        # The notebook's variables that reached code reads, and those that it rebinds.
        self.names: set[str] = set()
        self.rebound: set[str] = set()
        self.attributes = {'__getattr__'}
        self.namespaces: list[Any] = []
        self.kinds: dict[int, str] = {}
        self.array: Any = getattr(loaded('numpy'), 'ndarray', ())
        self.tensor: Any = getattr(loaded('torch'), 'Tensor', ())
        self.loader: Any = getattr(loaded('torch.utils.data'), 'DataLoader', ())
        # PyTorch is harmless as long as nothing that the walk reaches names a device.
        self.has_torch = False
        self.devices: list[str] = []

    def refuse(self, what: str) -> None:
        through = '' if self.root in ('', what) else f' through {self.root}'
        raise MayUseGpu(f'it can reach {what}{through}')

    def add(self, value: object, name: str = '') -> None:
        if id(value) not in self.seen:
            self.seen[id(value)] = value
            self.pending.append((value, self.root or name))

    def add_all(self, values: Iterable[object]) -> None:
        rest = iter(values)
        while batch := list(itertools.islice(rest, BATCH)):
            self.check_time()
            if len(batch) <= MOST_SETTINGS:
                self.devices += [each for each in batch if type(each) is str and names_device(each)]
            if not SCALARS.issuperset(map(type, batch)):
                for each in batch:
                    if type(each) not in SCALARS:
                        self.add(each)

    def check_time(self) -> None:
        if time.thread_time() > self.deadline:
            self.refuse('too many objects to check')

    def finish(self) -> None:
        while self.pending:
            value, self.root = self.pending.popleft()
            self.visit(value)
            if self.has_torch and self.devices:
                raise MayUseGpu(f'it can reach torch together with "{self.devices[0]}"')
        self.root = ''

    def add_code(self, found: Mentions, names: dict) -> None:
        self.check_time()
        self.devices += [*found.devices, *sorted(DEVICE_ATTRIBUTES.intersection(found.attributes))]
        for path in found.imports:
            self.add_import(path)
        for name in found.reads:
            self.add(names.get(name, vars(builtins).get(name)), name)
            if names is HELPER.shell.user_ns and name not in self.names:
                self.names.add(name)
                for path in self.cell.imports.get(name, ()):
                    self.add_import(path)
                if name in self.cell.definitions:
                    self.add_code(mentions_in(self.cell.definitions[name]), names)
        self.add_rebound(found.writes, names)
        for name in found.attributes:
            if name in UNSAFE_NAMES:
                self.refuse(f'.{name}')
            if name not in self.attributes:
                self.attributes.add(name)
                for each in self.namespaces:
                    self.add(each.get(name))

    def add_rebound(self, rebound: Iterable[str], names: dict) -> None:
        """The old value of a name may have a finalizer, or free memory on a GPU."""
        for name in rebound:
            self.rebound.add(name)
            if not issubclass(type(names.get(name)), DEFINITIONS):
                self.add(names.get(name), name)

    def add_import(self, path: str) -> None:
        package = path.partition('.')[0]
        if imported(path) is ABSENT and not is_known(path):
            self.refuse(package)
        self.add(imported(path))
        # `import a.b` binds `a`. The other parts of IPython are refused when they are mentioned.
        self.add_namespace(module_names(loaded(package)))

    def add_namespace(self, names: Any) -> None:
        if '__path__' in names and is_users_module(package := names.get('__name__')):
            # After `lazy import a.b`, the first use of `a.b` runs that module.
            for path in list(vars(sys).get('lazy_modules', ())):
                if path.startswith(f'{package}.') and imported(path) is ABSENT:
                    self.refuse(path)
        self.namespaces.append(names)
        for name in self.attributes:
            self.add(names.get(name))

    def visit(self, value: Any) -> None:
        cls = type(value)
        if cls is str:
            self.add_all([value])
        elif cls is dict:
            self.devices += filter(None, [keyword_in(value)])
            self.add_all(itertools.chain(value, value.values()))
        elif cls in SEQUENCES:
            self.add_all(value)
        elif cls is types.FunctionType:
            self.visit_function(value)
        elif issubclass(cls, type):
            self.visit_class(value)
        elif issubclass(cls, types.ModuleType):
            self.visit_module(value)
        elif issubclass(cls, types.BuiltinFunctionType):
            self.visit_builtin(value)
        elif cls in DESCRIPTORS:
            self.require_known(type_name(value.__objclass__, '__module__'), value.__name__)
        elif cls is LAZY_IMPORT:
            self.add_import(read_lazy_import(value).path())
        elif cls is Placeholder:
            self.refuse('a value that is not loaded')
        elif cls not in SCALARS:
            self.visit_instance(value, cls)

    def require_known(self, module: object, name: str = '') -> None:
        if is_cpu_torch(module, name):
            if not self.has_torch and not defaults_to_cpu():
                self.refuse('the default device or an open context of torch')
            self.has_torch = True
            self.devices += DEVICE_ATTRIBUTES & {name}
        elif not is_known(module):
            self.refuse(str(module))
        if name in UNSAFE_NAMES or (module == 'builtins' and name in UNSAFE_BUILTINS):
            self.refuse(name)

    def visit_module(self, module: types.ModuleType) -> None:
        names = module_names(module)
        name = names.get('__name__')
        if names is HELPER.shell.user_ns or not is_users_module(name):
            self.require_known(name)
        self.add(type(module))
        self.add_namespace(names)

    def visit_builtin(self, function: Any) -> None:
        owner = function.__self__
        if OPERATOR.match(function.__qualname__):
            self.require_known('torch')
        elif owner is None or issubclass(type(owner), types.ModuleType):
            # A static method, such as `str.maketrans`, names no module and holds its class.
            classes = [each for each in gc.get_referents(function) if issubclass(type(each), type)]
            module = type_name(classes[0], '__module__') if classes else function.__module__
            self.require_known(module, function.__name__)
        else:
            self.devices += DEVICE_ATTRIBUTES & {function.__name__}
            self.require_known(function.__module__ or 'builtins', function.__name__)
            self.add(owner)

    def visit_function(self, function: types.FunctionType) -> None:
        module = function.__globals__.get('__name__')
        if function is HELPER.shell.user_ns_hidden.get('open'):
            return
        if module in sys.modules and not is_users_module(module):
            self.require_known(module, function.__name__)
            # Only a function that the library has made at run time can hold the user's values.
            is_own = is_known(function.__module__) or is_cpu_torch(function.__module__)
            if is_own and '<' not in function.__qualname__:
                return
        else:
            self.add_code(mentions_of(function.__code__), function.__globals__)
        self.add_all((function.__closure__, function.__defaults__, function.__kwdefaults__,
                      function.__dict__))

    def visit_class(self, cls: type) -> None:
        module = type_name(cls, '__module__')
        # `make_dataclass` and `type()` can give the user's class the name of a standard module.
        if is_users_module(module) or (
                module in ('abc', 'types') and imported(f'{module}.{type_name(cls)}') is ABSENT):
            self.add_all((type(cls), *ancestors(cls)))
            self.add_all(value for name, value in class_names(cls).items() if name != '_abc_impl')
        else:
            self.require_known(module, type_name(cls))
            # Classes of Rust extensions call themselves built-in.
            is_heap_type = module == 'builtins' and cls.__flags__ & HEAP_TYPE
            if is_heap_type and type_name(cls) not in vars(builtins):
                self.refuse(f'an object of type {type_name(cls)}')
            if cls in (types.FunctionType, types.CodeType):
                self.refuse('code that is made at run time')

    def visit_instance(self, value: Any, cls: type) -> None:
        kind = self.kinds.get(id(cls))
        if kind is None:
            kind = self.kinds[id(cls)] = f'{type_name(cls, "__module__")}.{type_name(cls)}'
        if kind == 'torch.device' and value.type != 'cpu':
            self.devices.append(value.type)
        if kind in INERT_TYPES:
            return
        if kind in OPAQUE_TYPES:
            self.refuse(f'an object of type {type_name(cls)}')
        if kind == 'os._Environ' or kind == 'os.Environment':
            self.refuse('os.environ')
        if kind.endswith(('.cython_function_or_method', '.fused_cython_function')):
            self.require_known(value.__module__, value.__name__)
            return
        if id(cls) not in self.seen:
            self.seen[id(cls)] = cls
            self.visit_class(cls)
        if issubclass(cls, self.tensor):
            # Reading an attribute of a subclass would call its code.
            if kind not in ('torch.Tensor', 'torch.nn.parameter.Parameter'):
                self.refuse(f'a tensor of type {type_name(cls)}')
            if value.device.type != 'cpu' or not value.is_leaf:
                self.refuse('a tensor on a GPU' if value.is_cuda else 'an autograd graph')
        elif issubclass(cls, self.loader):
            self.add(object.__getattribute__(value, '__dict__'))
        elif issubclass(cls, self.array):
            plain = self.array.view(value, self.array)
            self.add_all(plain.flat if plain.dtype.hasobject else ())
        elif kind in ('numpy.void', 'numpy.record'):
            self.add(value.item())
        elif issubclass(cls, weakref.ref):
            self.add(weakref.ref.__call__(value))
        for base in (dict, *SEQUENCES):
            if issubclass(cls, base) and base.__len__(value) > MOST_LISTED:
                self.refuse('too many objects to check')
        self.add_all(gc.get_referents(value))
