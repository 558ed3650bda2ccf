"""What a new process can lack of the kernel's previous one: the kinds of loss, and their words.

A loss is a leftover or pinned only if a placeholder stands in every place that held the value.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

# Its use raises our error, and running a cell again makes it again. Nothing is said before that.
LEFTOVER = 'leftover'
# Its use raises our error, and nothing makes it again. One note names it.
PINNED = 'pinned'
# Later cells could give other results unnoticed, so the next cell stops.
SILENT = 'silent'
MAX_NAMED = 10
RERUN = 'Run {subjects} again. That repeats the whole cell, so it may train your model again.'

# cause → (kind, words). Saved states have these causes, so never rename one.
# {names} are the subjects as code, {subjects} as they are, and {it} is "it" or "them".
CAUSES: dict[str, tuple[str, str]] = {
    'graph': (LEFTOVER, RERUN),
    'loader': (LEFTOVER, RERUN),
    'placeholder': (PINNED, '{names} could not be saved whole ({detail}). Using what is missing '
                            'raises an error. Make {it} again if you need {it}.'),
    'widget': (PINNED, 'Your widgets no longer respond. Run the cells that made them again.'),
    'viewer': (PINNED, '{subjects} has ended. To see it again, run the cell that started it.'),
    'cells': (SILENT, 'The changes of {subjects} were not saved. Run from there again.'),
    'last cells': (SILENT, 'The changes of the last cells may be missing, because {detail}. '
                           'Check your variables, or run those cells again.'),
    'everything': (SILENT, 'All variables are lost, because {detail}. Run your cells again.'),
    'unsaved': (SILENT, '{names} could not be saved whole ({detail}). Make {it} again.'),
    'damaged': (SILENT, '{names} was not saved correctly ({detail}). Make it again.'),
    'unverified': (SILENT, 'The process was ended although {detail}. Check your variables.'),
    'work': (SILENT, 'Work in the background has ended: {subjects}. '
                     'Start {it} again if you need {it}.'),
    'differs': (SILENT, '{names} had {detail}. Make {it} again.'),
    'process': (SILENT, 'This was not kept: {subjects}. Set it up again.'),
    'library': (SILENT, 'The library {names} has started afresh, and forgot {detail}. '
                        'If you had set it up, or count on its numbering, repeat those cells.'),
    'shared': (SILENT, 'A library that was given {names} now has a new copy. Give {it} again.'),
    'opaque': (SILENT, '{names} ({detail}) may be incomplete, because NotebookOS has not tested '
                       'how its library saves. Check {it}, or make {it} again.'),
    'call': (SILENT, 'What {names} had set up may be undone. If you need that, call {it} again.'),
    'cache': (SILENT, 'The cached results of {names} are lost, so the next call computes anew and '
                      'may return something else.'),
    'made anew': (SILENT, '{names} could not be saved, so the import has made {it} anew. '
                          'Repeat your changes to {it}.'),
    'edited': (SILENT, 'The module {names} was edited. Its functions and classes now have the new '
                       'code, and its variables keep their saved values. Check your results.'),
    'unedited': (SILENT, 'The variables of the module {names} do not have its latest edits. '
                         'importlib.reload applies them.'),
    'redefined': (SILENT, 'The import has defined {names} differently this time. Check {it}.'),
    'version': (SILENT, 'The version of {subjects} {detail}. Check your results.'),
    'file': (SILENT, 'The file {subjects} {detail}. Check it, or open it again.'),
    'directory': (SILENT, 'The directory {subjects} is another one than before. Check `%pwd` '
                          'before you use relative paths.'),
    'unrestored': (SILENT, '{subjects} could not be restored whole ({detail}). '
                           'Run the cells that set it up again.'),
    'unloaded': (SILENT, '{names} could not be loaded ({detail}). The saved values are kept: '
                         'remove the cause, and the next cell has them.'),
    'given up': (SILENT, '{names} could not be loaded ({detail}). The saved values are kept: '
                         'remove the cause, run `nbos sleep`, and then a cell.'),
    'stand-in': (SILENT, 'Until then, a new import provides {names}. Changes inside these '
                         'temporary values are not kept.'),
    'awaits import': (SILENT, '{names} will be loaded when you run {detail}. Your import runs the '
                              'module again and may overwrite its files, so copy them first.'),
    'copy': (SILENT, '{names} is now a copy, so {detail} would not see this change. '
                     'Import {it} again first.'),
    'clock': (SILENT, '{names} came from the clock of another server, or from before a reboot, so '
                      'the difference from a new reading is wrong. Read the clock again.'),
    'changes count': (SILENT, 'The total_changes of your SQLite connection starts at 0 again.'),
    'interpreter': (SILENT, 'Any change may have been missed: {detail}. Check your variables.'),
    'failure': (SILENT, '{subjects} ({detail}).'),
    # Release 0.9.0 saved and sent each loss as a sentence.
    'sentence': (SILENT, '{detail}'),
}
# The words of these causes fit only one subject.
SINGULAR = frozenset('damaged library edited unedited version file directory failure'.split())
# For a cause of a later release.
UNKNOWN = SILENT, 'This was not kept: {subjects} {detail}'


class Loss(NamedTuple):
    # A key of `CAUSES`.
    cause: str
    # What is lost: a variable, a module, a library, a file or cells.
    subject: str = ''
    detail: str = ''

    @property
    def kind(self) -> str:
        return CAUSES.get(self.cause, UNKNOWN)[0]


def sentences(losses: Iterable[Loss]) -> list[str]:
    """One for all losses that have the same cause and detail."""
    groups: dict[tuple[str, str, str], list[str]] = {}
    for cause, subject, detail in dict.fromkeys(losses):
        groups.setdefault((cause, detail, subject * (cause in SINGULAR)), []).append(subject)
    return [
        CAUSES.get(cause, UNKNOWN)[1].format(
            subjects=listed(subjects, ', '), detail=detail, it='them' if subjects[1:] else 'it',
            names=as_code(subjects))
        for (cause, detail, _), subjects in groups.items()]


def as_code(subjects: list[str]) -> str:
    """Puts "and" before a last subject of several words, which would read as an explanation."""
    *others, last = [each if ' ' in each else f'`{each}`' for each in subjects]
    if ' ' in last and 0 < len(others) < MAX_NAMED:
        return f'{", ".join(others)} and {last}'
    return listed([*others, last], ', ')


def listed(items: list[str], separator: str) -> str:
    more = len(items) - MAX_NAMED
    return separator.join(items[:MAX_NAMED]) + (f'{separator}and {more} more' if more > 0 else '')


def rerun_advice(cause: str, counts: list[int]) -> str:
    """What the error at a leftover's use says to do. `counts`: the cells that made it, if known."""
    *others, last = [f'[{count}]' for count in counts] or ['']
    cells = f'cells {", ".join(others)} and {last}' if others else f'cell {last}'
    return sentences([Loss(cause, cells if last else 'the cell that made it')])[0]
