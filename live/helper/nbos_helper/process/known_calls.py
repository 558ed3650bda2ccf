"""The library calls whose effects are known. A new process repeats no other call.

Calls are given as the text of portable.py, which is also how every release has saved them.
"""

from __future__ import annotations

import ast
import re

from ..naming import is_users_module
from ..tested_libraries import TESTED

# Package → its functions that set only a setting of their library, and open no file. Each one has
# a case in test/system/libraries/cases/settings.py or text.py.
REPEATED = {
    'altair': r'(renderers|data_transformers|theme)\.enable disable_max_rows',
    'calendar': 'setfirstweekday',
    'csv': '(un)?register_dialect',
    'cv2': 'setNumThreads setUseOptimized',
    'datasets': '(en|dis)able_(caching|progress_bars?)',
    'gc': '(en|dis)able set_threshold',
    'keras': 'set_(floatx|epsilon|image_data_format)',
    'locale': 'setlocale',
    'logging': 'addLevelName captureWarnings',
    'matplotlib_inline': 'set_matplotlib_formats',
    'mimetypes': 'add_type',
    'nest_asyncio2?': 'apply',
    'nltk': r'path\.(append|insert)',
    'numpy': 'setbufsize',
    'pandas': 'register_matplotlib_converters',
    'plotly': 'init_notebook_mode',
    'polars': r'Config\.set_\w+',
    'seaborn': 'set set_(theme|color_codes|palette)',
    'spacy': 'set_extension',
    'sympy': 'init_printing set_global_settings',
    'sys': 'setswitchinterval',
    'time': 'tzset',
    'torch': r'set_flush_denormal hub\.set_dir',
    'tqdm': 'pandas',
    'transformers': '(en|dis)able_progress_bar',
    'xarray': 'set_options',
}
# Functions whose effect is read back and saved, wherever they are called.
READ_BACK = {
    r'\w+': r'set_verbosity\w* register_\w*hook',
    'IPython': r'register_\w*magic\w*',
    'dask': 'set',
    'datasets': REPEATED['datasets'],
    'decimal': 'setcontext',
    'dotenv': 'load_dotenv',
    'gymnasium': 'register register_envs',
    'jax': r'config\.update register_(pytree\w+|dataclass|static)',
    '(tensorflow|keras)': 'set_(global|dtype)_policy register_keras_serializable',
    'logging': r'disable handlers\.\w+',
    'loguru': 'add remove configure patch (en|dis)able',
    'matplotlib': r'use switch_backend ion ioff xkcd set\w* rcParams\.update register(_cmap)?'
                  r' addfont (ttf|afm)list\.(append|extend|insert)',
    'matplotlib_inline': REPEATED['matplotlib_inline'],
    'numpy': 'set_printoptions seterr',
    'omegaconf': r'register_\w*resolver',
    'pandas': r'(re)?set_option set_eng_float_format register_\w+_accessor',
    'seaborn': r'set set_\w+ reset_\w+',
    'sklearn': 'set_config',
    'socket': 'setdefaulttimeout',
    'sqlite3': 'register_(adapter|converter)',
    'sys': r'setrecursionlimit set_int_max_str_digits settrace setprofile modules\.pop',
    'torch': r'(cuda|backends|library)\.[\w.]+ use_deterministic_algorithms add_safe_globals'
             r' enable_grad set_(default|autocast|num|float32|detect|anomaly|grad)_\w+'
             ' set_printoptions set_sharing_strategy set_start_method set_rng_state',
    'transformers': 'register',
}
# Functions that only change or return objects, which are saved as variables.
ON_OBJECTS = {
    'cv2': 'useOptimized',
    'networkx': r'set_\w+',
    'omegaconf': 'set_(struct|readonly) update',
    'peft': r'set_\w+',
    'stable_baselines3': 'configure configure_logger',
}
# Functions that only return an object of their library, on which a cell may set an attribute.
GETTERS = {
    'decimal': 'getcontext',
    'logging': 'getLogger',
    '(tensorflow|transformers|datasets)': 'get_logger',
}
# The arguments of the magics that are repeated. IPython would evaluate `{…}` and `$…`.
MAGIC_ARGUMENTS = {
    'config': r'[\w.]+\s*=(?P<value>[^$]*)',
    'alias': '.*',
    **dict.fromkeys(('unalias', 'alias_magic', 'colors'), '[^{$]*'),
}
CONSTANT_NODES = (ast.Constant, ast.Tuple, ast.List, ast.Set, ast.Dict, ast.UnaryOp, ast.unaryop,
                  ast.BinOp, ast.operator, ast.keyword, ast.Starred, ast.Load)


def imported_by(node: ast.AST) -> str:
    """The module that this node imports, or ''."""
    if not isinstance(node, ast.Call):
        return ''
    is_import = ast.unparse(node.func) == "__import__('importlib').import_module"
    return getattr(node.args[0], 'value', '') if is_import else ''


def path_of(node: ast.AST) -> str:
    """The dotted name of an expression, such as `tqdm.std.tqdm.pandas`, or `a.get_b().c`."""
    if isinstance(node, ast.Attribute):
        return f'{path_of(node.value)}.{node.attr}'
    if not isinstance(node, ast.Call):
        return '?'
    if ast.unparse(node) == 'get_ipython()':
        return 'IPython'
    return imported_by(node) or path_of(node.func) + '()'


def is_listed(path: str, table: dict[str, str]) -> bool:
    """A native module such as `_csv` counts as its package. A namesake of the user's does not."""
    return not is_users_module(path.partition('.')[0]) and any(
        re.fullmatch(rf'_?{package}\.(.*\.)?({"|".join(names.split())})(\(\))?', path)
        for package, names in table.items())


def is_constant(node: ast.AST) -> bool:
    """Whether this is a literal or a library's constant, and so leads to no variable."""
    if isinstance(node, ast.Attribute):
        path = path_of(node)
        return bool(re.fullmatch(r'[\w.]+', path)) and not (
            path.startswith('IPython.') or is_users_module(path.partition('.')[0]))
    return isinstance(node, CONSTANT_NODES) and all(map(is_constant, ast.iter_child_nodes(node)))


def has_constant_arguments(call: ast.Call) -> bool:
    return all(map(is_constant, (*call.args, *call.keywords)))


def is_repeatable(call: ast.Call) -> bool:
    """Whether the call is on the list, and cannot reach a variable through its arguments."""
    path = path_of(call.func)
    if path == 'IPython.run_line_magic':
        return is_repeatable_magic(*(getattr(each, 'value', None) for each in call.args))
    return is_listed(path, REPEATED) and is_constant(call.func) and has_constant_arguments(call)


def is_repeatable_magic(name: object = None, line: object = None, *_: object) -> bool:
    found = name in MAGIC_ARGUMENTS and re.fullmatch(MAGIC_ARGUMENTS[str(name)], str(line))
    if not found or type(line) is not str:
        return False
    try:
        value = ast.parse(found.groupdict().get('value', '0').strip(), mode='eval').body
    except SyntaxError:
        return False
    texts = [str(each.value) for each in ast.walk(value) if isinstance(each, ast.Constant)]
    return is_constant(value) and '{' not in ''.join(texts)


def needs_no_note(path: str) -> bool:
    """The generators of tested libraries are saved, or they pin the kernel."""
    is_seed = 'seed' in path.lower() and path.partition('.')[0] in TESTED
    # The logger may be a variable of the user's module, which `is_listed` rejects.
    is_level = path.endswith('.setLevel')
    return is_seed or is_level or is_listed(path, READ_BACK) or is_listed(path, ON_OBJECTS)


def only_looks(node: ast.AST) -> bool:
    """Whether the only calls in an expression are imports and the listed getters."""
    if imported_by(node) or path_of(node) == 'IPython':
        return True
    if isinstance(node, ast.Call):
        return (is_listed(path_of(node.func), GETTERS) and only_looks(node.func)
                and has_constant_arguments(node))
    return all(map(only_looks, ast.iter_child_nodes(node)))
