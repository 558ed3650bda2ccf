"""Reads the files in cases/, whose format README.md describes. Needs only the standard library.

Run as a program, it prints all cases as JSON for `npm run docs`.
"""

import dataclasses
import json
import pathlib
import re

FOLDER = pathlib.Path(__file__).resolve().parent / 'cases'
FIELD = re.compile(
    r'^# (loaded|env|runs|part|classes|libraries|pins|known failure): *(.*)\n', re.M)
# The parts of .ci/install for cases whose libraries need an older Python or PyTorch.
OLDER_PARTS = ('libraries-3.14', 'torchscript')
# Each cell runs in a new process, and alternating between two processes would hide lost state.
MIN_CELLS = 3


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    cells: list[str]
    loaded: tuple[str, ...]
    env: tuple[str, ...]
    is_nightly: bool
    part: str
    classes: list[str]
    libraries: list[str]
    pins: str
    known_failure: str


def read_cases(folder=FOLDER):
    cases = [case for path in sorted(folder.glob('*.py')) for case in read_file(path)]
    names = [case.name for case in cases]
    repeated = {name for name in names if names.count(name) > 1}
    if repeated:
        raise ValueError(f'two cases have the same name: {sorted(repeated)}')
    return cases


def read_file(path):
    head, *parts = re.split(r'^# case: *(.+)\n', path.read_text(), flags=re.M)
    if not parts:
        raise ValueError(f'{path.name} has no line "# case: NAME"')
    for name, text in zip(parts[::2], parts[1::2]):
        yield read_case(f'{path.stem}/{name}', head + text)


def read_case(name, text):
    fields = {}
    for key, value in FIELD.findall(text):
        fields.setdefault(key, []).extend(value.split())
    cells = [cell.strip() for cell in re.split(r'^# %%.*\n', FIELD.sub('', text), flags=re.M)]
    classes = fields.get('classes', [])
    libraries = {each.partition('.')[0] for each in classes + fields.get('libraries', [])}
    if len(cells) < MIN_CELLS:
        raise ValueError(f'{name} needs at least {MIN_CELLS} cells')
    if not libraries:
        raise ValueError(f'{name} needs a line "# classes:" or "# libraries:"')
    if fields.get('runs', ['nightly']) != ['nightly']:
        raise ValueError(f'{name}: "# runs:" takes only the word nightly, once')
    part = ' '.join(fields.get('part', ()))
    if part and part not in OLDER_PARTS:
        raise ValueError(f'{name}: "# part:" takes one of {OLDER_PARTS}')
    return Case(
        name, cells, tuple(fields.get('loaded', ())), tuple(fields.get('env', ())),
        'runs' in fields, part, classes, sorted(libraries),
        ' '.join(fields.get('pins', ())), ' '.join(fields.get('known failure', ())))


if __name__ == '__main__':
    print(json.dumps([dataclasses.asdict(case) for case in read_cases()]))
