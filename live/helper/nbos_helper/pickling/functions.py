"""How functions and modules travel: by name where an import finds them, else by value."""

import linecache
import marshal
import sys
import types

from .idle_parts import made_again
from ..naming import is_importable, is_made_by_hand, is_of_notebook, is_replaced, share_freely
from .refused import refusal_of
from ..wire import (
    ORIGINALS, ModuleSpace, import_named, list_module, load_code, make_cell, make_function,
    original_function, set_cell, set_function, the_shell, user_module,
)

NAMED_TYPES = {
    value: name for name, value in vars(types).items()
    if isinstance(value, type) and value.__module__ != 'types'
}


def reduce_function(pickler, function):
    if is_importable(function):
        return share_freely(pickler, function)
    code = function.__code__
    space = function.__globals__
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
        'annotations': annotations_of(function) or None,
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


def annotations_of(function):
    try:
        return function.__annotations__
    except Exception:
        # evaluated late, and not possible now
        return None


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
    """Version 2 of marshal writes the same bytes each time: it does not look at references."""
    pickler.run.frozen.add(id(code))
    names_source(pickler, code.co_filename)
    try:
        return load_code, (marshal.dumps(code, 2),)
    except ValueError:
        return load_code, (marshal.dumps(code),)


def reduce_cell(pickler, cell):
    try:
        return make_cell, (), (cell.cell_contents,), None, None, set_cell
    except ValueError:
        return make_cell, ()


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
    if what is None or made_again(owner) is not None:
        return NotImplemented
    what = what(owner) if callable(what) else what
    return pickler.placeholder(what, 'it lives in its process only')


def reduce_module(pickler, module):
    pickler.run.frozen.add(id(module))
    name = module.__name__
    if name == 'builtins':
        pickler.findings.near_namespace = True
    if getattr(module, '__dict__', None) is pickler.run.user_ns:
        return user_module, ()
    is_listed = sys.modules.get(name) is module
    if is_listed and not is_made_by_hand(module):
        return import_named, (name, submodules_of(pickler.run, module))
    pickler.run.frozen.discard(id(module))
    left_out = ('__builtins__', '__loader__', '__spec__')
    state = {key: value for key, value in vars(module).items() if key not in left_out}
    return list_module if is_listed else types.ModuleType, (name,), state


def submodules_of(run, module):
    """Loaded modules of a package, which `import a.b` adds to it. Not NumPy's and the like."""
    if not hasattr(module, '__path__'):
        return ()
    if run.submodules is None:
        run.submodules = {}
        for name in list(sys.modules):
            top, dot, rest = name.partition('.')
            if dot and '._' not in name:
                run.submodules.setdefault(top, []).append(name)
    prefix = module.__name__ + '.'
    loaded = run.submodules.get(module.__name__.partition('.')[0], ())
    return tuple(sorted(name for name in loaded if name.startswith(prefix)))


def reduce_shell(pickler, shell):
    pickler.run.frozen.add(id(shell))
    pickler.findings.near_namespace = True
    return the_shell, ()
