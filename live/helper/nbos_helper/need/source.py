"""What a cell's text, or a function's code, mentions."""

from __future__ import annotations

import ast
import dis
import functools
import re
import types
from typing import NamedTuple

from ..cell_names import no_syntax_warnings
from ..kernel import HELPER
from .chores import is_chore, is_chore_magic
from .cpu_torch import DEVICE_KEYWORDS, names_device
from .known import PYTHON_MAGICS, QUIET_MAGICS, UNSAFE_NAMES, MayUseGpu

CACHED_CODES = 1024
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
TIMEIT_OPTIONS = re.compile(r'^(\s*-([nrp]\s*\d+|[qotc]\b))*\s*')
# A GPU's device file, or a server that may compute on this host.
LEAVES_PROCESS = re.compile(r'/dev/(?!null|u?random|shm|std)|(\w+://)?(localhost|127\.0\.0\.1)')


class Mentions(NamedTuple):
    """Global names that code reads and rebinds, its attributes, and the modules that it imports."""

    reads: list[str]
    writes: list[str]
    attributes: list[str]
    imports: list[str]
    # Strings and keywords that would take PyTorch to a GPU.
    devices: list[str]


@functools.lru_cache(CACHED_CODES)
def mentions_of(code: types.CodeType) -> Mentions:
    found, before = Mentions([], [], [], [], []), [None, None]
    for each in dis.get_instructions(code):
        if each.opname == 'IMPORT_NAME':
            level, names = before[-2:]
            if level != 0 or '*' in (names or ()):
                raise MayUseGpu('it has a relative import, or one with *')
            found.imports.extend([f'{each.argval}.{name}' for name in names or ()] or [each.argval])
        elif each.opcode in dis.hasname:
            is_global = each.opname.endswith(('_NAME', '_GLOBAL', '_GLOBALS'))
            names = found.reads if each.opname.startswith('LOAD') else found.writes
            (names if is_global else found.attributes).append(each.argval)
        if each.opname != 'EXTENDED_ARG':
            before = [before[-1], each.argval]
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            for names, inner in zip(found, mentions_of(constant)):
                names.extend(inner)
        for text in constant if type(constant) is tuple else (constant,):
            # The keywords of a call are constants.
            if type(text) is str and (text == 'allow_pickle' or LEAVES_PROCESS.match(text)):
                raise MayUseGpu(f'it mentions {text[:40]}')
            if type(text) is str and (text in DEVICE_KEYWORDS or names_device(text)):
                found.devices.append(text)
    return found


def mentions_in(nodes: list[ast.AST]) -> Mentions:
    body = [ast.copy_location(ast.Expr(each), each) if isinstance(each, ast.expr) else each
            for each in nodes]
    with no_syntax_warnings():
        return mentions_of(compile(ast.Module(body, []), '<cell>', 'exec',
                                   ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True))


def syntax_tree(text: str) -> ast.Module:
    with no_syntax_warnings():
        return ast.parse(HELPER.shell.input_transformer_manager.transform_cell(text))


def parse(text: str) -> list[ast.stmt]:
    """The statements of a cell, followed by the Python that its magics run."""
    magics = Magics()
    return magics.visit(syntax_tree(text)).body + magics.statements


def has_no_python(text: str) -> bool:
    """Whether a cell has nothing but chores and harmless magics."""
    return all(isinstance(each, ast.Expr) and isinstance(each.value, ast.Constant)
               for each in parse(text))


class Magics(ast.NodeTransformer):
    """Removes the calls into which IPython has turned harmless magics."""

    def __init__(self) -> None:
        self.statements: list[ast.stmt] = []

    def visit_Call(self, node: ast.Call) -> ast.AST:
        owner = getattr(getattr(node.func, 'value', None), 'func', None)
        texts = [each.value for each in node.args if isinstance(each, ast.Constant)]
        if getattr(owner, 'id', '') != 'get_ipython' or len(texts) < len(node.args):
            return self.generic_visit(node)
        kind = {'run_line_magic': 'line', 'run_cell_magic': 'cell'}.get(node.func.attr)
        nothing = ast.copy_location(ast.Constant(None), node)
        if node.func.attr in ('system', 'getoutput') and texts and is_chore(texts[0]):
            return nothing
        if kind is None:
            raise MayUseGpu('it runs a shell command')
        name, line, *body = texts
        magic = HELPER.shell.magics_manager.magics[kind].get(name)
        if kind == 'line' and is_chore_magic(name, line, magic):
            return nothing
        # IPython evaluates `{…}` and `$…` in the line.
        is_plain = name in ('time', 'timeit') or not re.search('[{$]', line)
        if name not in QUIET_MAGICS | PYTHON_MAGICS or not is_plain or not is_kernels(magic):
            raise MayUseGpu(f'it runs the magic %{name}')
        if name in PYTHON_MAGICS:
            for text in body if name == 'capture' else [TIMEIT_OPTIONS.sub('', line), *body]:
                self.statements += parse(text)
        return nothing


def is_kernels(function: object) -> bool:
    """Whether a hook or magic is part of every kernel. Extensions, such as autoreload, are not."""
    module = str(getattr(function, '__module__', 'IPython.core' if function is None else ''))
    return module.startswith(('IPython.core', 'ipykernel', 'matplotlib', 'nbos_helper'))


class Cell:
    """A cell, split into the code that runs, and definitions that matter only if they are used."""

    def __init__(self, text: str) -> None:
        self.running: list[ast.AST] = []
        self.definitions: dict[str, list[ast.stmt]] = {}
        # The dotted names of what the cell imports, by the name that each gets.
        self.imports: dict[str, list[str]] = {}
        # Those of them that the cell imports even if it does not use their names.
        self.eager_imports: list[str] = []
        # The base classes of the definitions, each as the parts of its dotted name.
        self.bases: list[tuple[ast.ClassDef, list[str]]] = []
        for node in parse(text):
            if isinstance(node, (ast.Import, ast.ImportFrom)):
                self.add_import(node)
            else:
                self.add(node)

    def add_import(self, node: ast.Import | ast.ImportFrom) -> None:
        start = f'{node.module}.' if isinstance(node, ast.ImportFrom) else ''
        for each in node.names:
            if each.name == '*' or getattr(node, 'level', 0) or each.name in UNSAFE_NAMES and start:
                self.running.append(node)
            name = each.asname or each.name.partition('.')[0]
            paths = [start + each.name, *([] if name in (each.asname, each.name) else [name])]
            self.imports.setdefault(name, []).extend(paths)
            self.eager_imports += [] if getattr(node, 'is_lazy', False) else paths

    def add(self, node: ast.stmt, owner: str = '') -> None:
        if isinstance(node, FUNCTIONS) and all(map(only_wraps, node.decorator_list)):
            heads = [each.annotation for each in ast.walk(node.args) if isinstance(each, ast.arg)]
            self.running += [each for each in (*heads, node.returns) if has_call(each)]
            self.running += [each for each in (*node.args.defaults, *node.args.kw_defaults)
                             if each is not None and not isinstance(each, ast.Name)]
            self.running += node.decorator_list
        elif (isinstance(node, ast.ClassDef) and not (node.decorator_list or node.keywords or owner)
              and all(map(dotted, node.bases))):
            self.bases += [(node, dotted(each)) for each in node.bases]
            for each in node.body:
                self.add(each, node.name)
        else:
            self.running.append(node)
            return
        self.definitions.setdefault(node.name, []).append(node)


def only_wraps(decorator: ast.expr) -> bool:
    name = getattr(decorator, 'id', '')
    return name in ('staticmethod', 'classmethod', 'property') and name not in HELPER.shell.user_ns


def has_call(node: ast.AST | None) -> bool:
    return node is not None and any(isinstance(each, ast.Call) for each in ast.walk(node))


def dotted(node: ast.expr) -> list[str]:
    """The parts of `a.b.c`; none for any other expression."""
    if isinstance(node, ast.Attribute):
        start = dotted(node.value)
        return start and [*start, node.attr]
    return [node.id] if isinstance(node, ast.Name) else []
