"""How functions and modules travel: by name where an import finds them, else by value."""

from __future__ import annotations

import gc
import linecache
import sys
import types
from typing import Any

from .calls import Call
from .ended import has_ended
from .idle_parts import made_again
from ..lazy_imports import read_lazy_import
from ..library_tables import namespace_of
from ..naming import (
    is_importable, is_listed_module, is_made_by_hand, is_of_notebook, is_replaced, share_freely,
)
from .refused import OWN, is_closed_file, refusal_of, stream_name
from ..wire import (
    ORIGINALS, ComputedAnnotations, ModuleSpace, import_named, list_module, load_code, make_cell,
    make_function, make_lazy_import, original_function, set_cell, set_class_cell, set_function,
    the_shell, user_module,
)
from ..wire.code import dump_code

NAMED_TYPES = {
    value: name for name, value in vars(types).items()
    if isinstance(value, type) and value.__module__ != 'types'
}


def reduce_function(pickler, function):
    if is_importable(function):
        return share_freely(pickler, function)
    code = function.__code__
    space = function.__globals__
    if str(space.get('__name__')).partition('.')[0] == OWN:
        return reduce_own_function(pickler, function)
    if not is_of_notebook(function) and is_replaced(function):
        ORIGINALS[function.__module__, function.__qualname__] = function
    if space is pickler.run.user_ns:
        space = None
        pickler.findings.globals |= names_used(code)
    else:
        module = module_of_space(pickler.run, space)
        if module is not None:
            space = ModuleSpace(module) if is_made_by_hand(module) else module.__name__
    state = {
        'name': function.__name__,
        'qualname': function.__qualname__,
        'module': function.__module__,
        'doc': function.__doc__,
        'defaults': function.__defaults__,
        'kwdefaults': function.__kwdefaults__,
        'dict': function.__dict__ or None,
        **annotations_of(function),
        'type_params': getattr(function, '__type_params__', None) or None,
    }
    state = {key: value for key, value in state.items() if value is not None}
    return make_function, (code, space, function.__closure__), state, None, None, set_function


def module_of_space(run, space):
    """The module whose variables these are, None for none."""
    for module in (sys.modules.get(space.get('__name__')), *run.names.values()):
        if isinstance(module, types.ModuleType) and vars(module) is space:
            return module
    return None


def reduce_module_space(pickler, space):
    return vars, (space.module,)


def annotations_of(function: Any) -> dict[str, object]:
    """From Python 3.14 on they are computed when they are first asked for, so nobody asks here."""
    annotate, computed = getattr(function, '__annotate__', None), computed_annotations(function)
    if annotate is None:
        return {'annotations': computed or None}
    return {'annotate': annotate if computed is None else Call(ComputedAnnotations, computed)}


def computed_annotations(function: Any) -> dict | None:
    annotate = getattr(function, '__annotate__', None)
    if annotate is None:
        return function.__annotations__
    if type(annotate) is ComputedAnnotations:
        return annotate.annotations
    known = (function.__globals__, function.__builtins__, vars(function), function.__kwdefaults__)
    return next((each for each in gc.get_referents(function)
                 if type(each) is dict and not any(each is part for part in known)), None)


def reduce_own_function(pickler, function):
    """The helper's code is in every kernel, and a copy of it would take the whole helper along.

    Libraries keep `sys.stderr.flush`, which is the helper's.
    """
    pickler.run.frozen.add(id(function))
    held = dict(zip(function.__code__.co_freevars, function.__closure__ or ()))
    if function.__name__ == 'flush_text' and 'stream' in held:
        return getattr, (held['stream'].cell_contents, 'flush')
    return pickler.placeholder('part of NotebookOS', 'it cannot be saved')


def names_used(code):
    """Names that code and the code inside it may look up; '*' when it can reach any."""
    found = set(code.co_names)
    if not found.isdisjoint(('globals', 'exec', 'eval')):
        import dis

        for step in dis.get_instructions(code):
            if step.opname in ('LOAD_GLOBAL', 'LOAD_NAME') and step.argval in (
                'globals', 'exec', 'eval',
            ):
                found.add('*')
    for constant in code.co_consts:
        if type(constant) is types.CodeType:
            found |= names_used(constant)
    return found


def names_source(pickler, filename):
    """Has the text of a cell travel with what refers to its lines."""
    known = linecache.cache.get(filename)
    # Older versions of IPython give cells a time, and know them by a table of their own.
    is_cell = filename in getattr(linecache, '_ipython_cache', ())
    if known is not None and len(known) == 4 and (known[1] is None or is_cell):
        pickler.findings.sources[filename] = ''.join(known[2])


def reduce_code(pickler, code):
    pickler.run.frozen.add(id(code))
    names_source(pickler, code.co_filename)
    return load_code, (dump_code(code),)


def reduce_cell(pickler, cell):
    try:
        content = cell.cell_contents
    except ValueError:
        return make_cell, ()
    cls = class_with_namespace(pickler.run, content)
    if cls is None:
        return make_cell, (), (content,), None, None, set_cell
    return make_cell, (), cls, None, None, set_class_cell


def class_with_namespace(run, content):
    """The class whose own dict this is. Annotations and type parameters inside a class keep it."""
    if type(content) is not dict or '__firstlineno__' not in content and '__doc__' not in content:
        return None
    if type(content.get('__module__')) is not str:
        return None
    known = (ref() for ref in run.registry.class_refs.values())
    for classes in (known, None):
        for each in gc.get_referrers(content) if classes is None else classes:
            if issubclass(type(each), type) and namespace_of(each) is content:
                return each
    return None


def reduce_method(pickler, method):
    owner, function = method.__self__, method.__func__
    # Looked up without running code of the owner (`__getattr__`).
    for base in (owner if isinstance(owner, type) else type(owner)).__mro__:
        found = vars(base).get(getattr(function, '__name__', ''))
        if found is not None:
            if getattr(found, '__func__', found) is function:
                return NotImplemented
            break
    return types.MethodType, (function, owner)


def reduce_builtin(pickler, function):
    """A method of an object that stays behind would be looked up in its placeholder."""
    owner = function.__self__
    if owner is None or isinstance(owner, types.ModuleType):
        if not is_replaced(function):
            return NotImplemented
        place = (function.__module__, function.__qualname__)
        ORIGINALS[place] = function
        return original_function, place
    what = refusal_of(type(owner))
    if what is None or stream_name(owner) or made_again(owner) is not None:
        return NotImplemented
    if is_closed_file(owner) or has_ended(owner):
        return NotImplemented
    what = what(owner) if callable(what) else what
    return pickler.placeholder(what, 'it cannot be saved')


def reduce_module(pickler, module):
    pickler.run.frozen.add(id(module))
    name = module.__name__
    if name == 'builtins':
        pickler.findings.near_namespace = True
    if getattr(module, '__dict__', None) is pickler.run.user_ns:
        return user_module, ()
    is_listed = is_listed_module(module)
    if is_listed and not is_made_by_hand(module):
        return import_named, (name, submodules_of(module))
    pickler.run.frozen.discard(id(module))
    left_out = ('__builtins__', '__loader__', '__spec__')
    state = {key: value for key, value in vars(module).items() if key not in left_out}
    return list_module if is_listed else types.ModuleType, (name,), state


def reduce_lazy_import(pickler: Any, lazy: object) -> tuple:
    pickler.run.frozen.add(id(lazy))
    return make_lazy_import, tuple(read_lazy_import(lazy))


class Submodules:
    """Top-level package → its public modules, among the modules in `loaded`."""

    loaded: list = []
    of_package: dict = {}


def submodules_of(module):
    """Loaded modules of a package, which `import a.b` adds to it. Not NumPy's and the like."""
    if not hasattr(module, '__path__'):
        return ()
    names = list(sys.modules)
    if names != Submodules.loaded:
        Submodules.loaded, Submodules.of_package = names, {}
        for name in names:
            top, dot, rest = name.partition('.')
            if dot and '._' not in name:
                Submodules.of_package.setdefault(top, []).append(name)
    prefix = module.__name__ + '.'
    loaded = Submodules.of_package.get(module.__name__.partition('.')[0], ())
    return tuple(sorted(name for name in loaded if name.startswith(prefix)))


def reduce_shell(pickler, shell):
    pickler.run.frozen.add(id(shell))
    pickler.findings.near_namespace = True
    return the_shell, ()
