"""Asks the helper's check about each cell of the notebooks in a directory, and prints JSON.

The notebooks do not run, because their data and models are not at hand. After each cell, stand-ins
take the place of what it would have made:

* PyTorch, torchvision and NumPy are real. Other libraries are empty modules of the same name.
* Functions and classes are really defined, so the check follows them. Use trusted notebooks only.
* A statement that the check lets pass leaves plain data, or a CPU tensor if it can reach PyTorch.
  A real value could be too large to check, or be a generator, and so cost later cells a GPU.
* Any other statement leaves an unknown object in each variable that it assigns or fills, even if
  the real value is a number or a data frame. So does a name of unknown origin, as from `%run`.

The manual's figures: each GitHub repository gave four of its notebooks that mention `cuda`, evenly
spaced in the order of their paths; the next replaced one without code. The first set is from
abhimishra91/transformers-tutorials (3d5a9b1), bentrevett/pytorch-image-classification (33c9cfd),
curiousily/Getting-Things-Done-with-Pytorch (2be69a0), rasbt/deeplearning-models (18e0469) and
udacity/deep-learning-v2-pytorch (c9404fc). The second is from Atcold/NYU-DLSP20 (3049c83),
deep-learning-with-pytorch/dlwpt-code (d6c0210), dvgodoy/PyTorchStepByStep (d837dec),
nlp-with-transformers/notebooks (0cb2110) and phlippe/uvadlc_notebooks (0da8037).

With `--show`, each cell is printed with its answer instead.
"""

from __future__ import annotations

import ast
import builtins
import contextlib
import importlib
import json
import pathlib
import re
import sys
import types
from collections.abc import Iterator

import torch
import torchvision
from IPython.core.interactiveshell import InteractiveShell

SHELL = InteractiveShell.instance()
sys.path.insert(0, str(pathlib.Path(__file__).parents[2] / 'live/helper'))
why_gpu = importlib.import_module('nbos_helper.need.check').why_gpu
source = importlib.import_module('nbos_helper.need.source')

REAL = ('numpy', torch.__name__, torchvision.__name__)
FILLS = ('append', 'extend', 'update', 'add', 'insert')
DEFINITIONS = (ast.FunctionDef, ast.ClassDef)
Unknown = type('Unknown', (), {'__module__': 'a result of a GPU library'})


class Library(types.ModuleType):
    __module__ = 'numpy'

    def __getattr__(self, name: str) -> object:
        if name.startswith('_'):
            raise AttributeError(name)
        is_class = name[0].isupper()
        value = (type(name, (), {'__module__': self.__name__}) if is_class
                 else library(f'{self.__name__}.{name}'))
        setattr(self, name, value)
        return value

    def __call__(self, *_: object, **__: object) -> None:
        return None


def library(name: str) -> types.ModuleType:
    return sys.modules.setdefault(name, Library(name))


def run(node: ast.stmt) -> None:
    exec(compile(ast.Module([node], []), '<cell>', 'exec'), SHELL.user_ns)


def stand_in(node: ast.stmt) -> None:
    if isinstance(node, (ast.Import, ast.ImportFrom)):
        for path in [getattr(node, 'module', None) or each.name for each in node.names]:
            if path.partition('.')[0] not in (*sys.stdlib_module_names, 'IPython', *REAL):
                for length in range(path.count('.') + 1):
                    library('.'.join(path.split('.')[:length + 1]))
    elif not isinstance(node, DEFINITIONS):
        SHELL.user_ns.update(dict.fromkeys(assigned(node), value_of(node)))
        return
    try:
        run(node)
    except Exception:
        SHELL.user_ns.update(dict.fromkeys(assigned(node), Unknown()))


def value_of(node: ast.stmt) -> object:
    text = ast.unparse(node)
    if why_gpu(text):
        return Unknown()
    with contextlib.suppress(Exception):
        return ast.literal_eval(node.value)
    # Only code that can reach PyTorch is refused for mentioning `.to`.
    return torch.zeros(1) if why_gpu(text + '\n(0).to') else 0


def first_import(statements: list[ast.stmt], earlier: set[str]) -> str:
    """This process has imported PyTorch already, which a notebook's kernel would not have."""
    text = '\n'.join(map(ast.unparse, statements))
    new = set(re.findall(r'(?m)^(?:import|from) (?:.*, )?(torch|torchvision)\b', text)) - earlier
    earlier |= new
    return f'it imports {min(new)}' if new else ''


def assigned(node: ast.AST) -> Iterator[str]:
    if isinstance(node, (*DEFINITIONS, ast.alias)):
        yield getattr(node, 'asname', None) or node.name
    elif isinstance(getattr(node, 'ctx', None), ast.Store) and hasattr(node, 'id'):
        yield node.id
    elif hasattr(node, 'value') and (
            isinstance(getattr(node, 'ctx', None), ast.Store)
            or getattr(node, 'attr', '') in FILLS):
        name = next(iter(re.findall(r'\w+', ast.unparse(node))), '')
        if not isinstance(SHELL.user_ns.get(name), types.ModuleType):
            yield name
    elif not isinstance(node, ast.comprehension):
        for child in ast.iter_child_nodes(node):
            yield from assigned(child)


def undefined(statements: list[ast.stmt]) -> set[str]:
    with contextlib.suppress(Exception):
        reads = source.mentions_in([each for each in statements
                                    if not isinstance(each, DEFINITIONS)]).reads
        own = source.mentions_in(statements).writes
        return set(reads).difference(own, SHELL.user_ns, vars(builtins))
    return set()


def statements_of(text: str) -> list[ast.stmt]:
    with contextlib.suppress(Exception):
        return source.parse(text)
    with contextlib.suppress(SyntaxError):
        return source.syntax_tree(text).body
    return []


def judge(path: pathlib.Path) -> Iterator[dict]:
    names, imported = dict(SHELL.user_ns), set()
    for cell in json.loads(path.read_text())['cells']:
        text = ''.join(cell['source'])
        if cell['cell_type'] != 'code' or not text.strip():
            continue
        statements = statements_of(text)
        # A real library has its base classes before anybody asks for them.
        for base in [base for node in statements for base in getattr(node, 'bases', ())]:
            with contextlib.suppress(Exception):
                eval('.'.join(source.dotted(base)), SHELL.user_ns)
        SHELL.user_ns.update(dict.fromkeys(undefined(statements), Unknown()))
        reason = first_import(statements, imported) or why_gpu(text)
        yield {'notebook': str(path), 'text': text, 'reason': reason}
        for node in statements:
            stand_in(node)
    SHELL.user_ns.clear()
    SHELL.user_ns.update(names)
    for name in [name for name, each in sys.modules.items() if isinstance(each, Library)]:
        del sys.modules[name]


paths = sorted(pathlib.Path(sys.argv[1]).rglob('*.ipynb'))
cells = [cell for path in paths for cell in judge(path)]
if '--show' in sys.argv:
    for each in cells:
        print(f'---- {each["reason"] or "no GPU"}\n{each["text"]}')
else:
    print(json.dumps(cells))
