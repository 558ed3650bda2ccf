"""`%gpus` and `%%gpus`, as far as they concern the kernel.

The gateway has read them before the cell got here (`scheduling-hints.ts`), as they decide
where and when it runs. What is left to do is to keep IPython from stumbling over them.
"""

from __future__ import annotations

import re

from IPython.core.error import UsageError

from ..kernel import HELPER
from ..notes import current_request
from .user_module import ask_gateway

CELL_HINT = re.compile(r'\s*(#\s*nbos:|%%gpus(\s|$))')
IN_HEAD = re.compile(r'\s*(#|%%|%gpus(\s|$)|$)')


def without_hints(lines: list[str]) -> list[str]:
    """IPython knows a cell magic only on the first line, and passes it the hints below it."""
    length = next((at for at, line in enumerate(lines) if not IN_HEAD.match(line)), len(lines))
    head, body = lines[:length], lines[length:]
    if not any(map(CELL_HINT.match, head)):
        return lines
    others = [line for line in head if not CELL_HINT.match(line)]
    magic = next((at for at, line in enumerate(others) if line.lstrip().startswith('%%')), None)
    if magic is not None:
        return others[magic:] + body
    # Tracebacks keep the line numbers of the notebook.
    return ['#\n' if CELL_HINT.match(line) else line for line in head] + body


def code_without_hints(code: str) -> str:
    return ''.join(without_hints(code.splitlines(keepends=True))) if '%%gpus' in code else code


def notebook_gpus(line: str) -> None:
    """Sets how many GPUs the cells of this notebook take, from this cell on.

        %gpus 2          two GPUs on one host
        %gpus 0.25       a share of one GPU
        %gpus 0          none, so that cells do not wait for one
        %gpus A100       only GPUs of this type; `%gpus 2 A100` sets both
        %gpus 40GB       only GPUs with at least this memory
        %gpus any        any type again
        %gpus default    as many as the kernel was started with
        %gpus            shows the number, and the GPU-hours used

    The setting outlasts a restart of the kernel. `%%gpus` is for a single cell.
    """
    word = line.partition('#')[0].strip()
    code = (current_request().get('content') or {}).get('code', '')
    if word and not re.search(rf'(?m)^\s*%gpus\s+{re.escape(word)}', code):
        raise UsageError('%gpus is read before its cell runs. Write it on a line of the cell.')
    status = ask_gateway()
    if status is None:
        # It is away for a moment, or too old to know the magic. Neither should stop Run All.
        print('The gateway does not answer. Run %gpus later to see what cells take.')
        return
    cell = 'cell that needs GPUs' if status['gpus'].get('isOnDemand') else 'cell'
    if word:
        count = choice_text(word)
        if status['gpus']['canChange']:
            print(f'From here on, each {cell} takes {count}.')
        return
    gpus, hours = status['gpus'], status['hours']
    left = '' if hours['left'] is None else f', and {hours["left"]:.2f} are left'
    print(f'Each {cell} takes {gpus_text(format(gpus["each"], "g"))}, and can have up to '
          f'{gpus["most"]:g}. You have used {hours["used"]:.2f} GPU-hours in 7 days{left}.')
    if 'type' in gpus:
        print(f'Kind of GPU: {gpus["type"] or "any"}. The choices are: '
              f'{", ".join(["any", *gpus["types"]])}.')


def choice_text(line: str) -> str:
    line = re.sub(r'(?i)(\d) ([GM]i?B)\b', r'\1\2', line)
    words = re.sub(r'\s*=\s*', '=', line).replace(',', ' ').split()
    number = next((word for word in words if re.fullmatch(r'[\d./]+|default', word)), '')
    kind = ' '.join(word.removeprefix('type=') for word in words if word != number)
    named = {'': 'GPUs', 'default': 'as many GPUs as the kernel began with'}
    count = named.get(number) or gpus_text(number)
    size = re.fullmatch(r'(?i)([\d.]+)([GM]i?B)', kind)
    if size:
        return f'{count} with at least {size[1]} {size[2]}'
    return count + {'': '', 'any': ' of any kind'}.get(kind, f' of type {kind}')


def gpus_text(count: str) -> str:
    if count in ('0', '1'):
        return 'no GPU' if count == '0' else '1 GPU'
    return f'{count} of a GPU' if re.match(r'0?\.|\d+/', count) else f'{count} GPUs'


def cell_gpus(line: str, cell: str) -> None:
    """Sets how many GPUs this cell takes. It may stand above or below another cell magic.

        %%gpus 0               none, so that the cell does not wait for one
        %%gpus 0.5             a share of one GPU
        %%gpus 2 background    two, but only while nobody else wants them

    The comment `# nbos: gpus=2 background` does the same, and other kernels ignore it.
    """
    raise UsageError('%%gpus is read before its cell runs. Write it at the top of the cell.')


def add_magics() -> None:
    shell = HELPER.shell
    shell.input_transformers_cleanup.insert(0, without_hints)
    shell.register_magic_function(notebook_gpus, 'line', 'gpus')
    shell.register_magic_function(cell_gpus, 'cell', 'gpus')
