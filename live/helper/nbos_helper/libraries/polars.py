"""Polars: SQL contexts, and the seed, which cannot be read back."""

import copy
import sys
from typing import Any

from ..pickling.calls import Call, with_attributes
from ..process.sessions import CALLED, WATCHED, session
from ..support import reduces

WATCHED['polars._plr'] = WATCHED['polars.polars'] = ('set_random_seed',)
# `allow_file_reads` and `allow_file_writes` cannot be read back, but change the answers to these
# statements. Neither names a file.
FILE_STATEMENTS = ('select * from read_csv()', "copy (select missing) to ''")


@session('polars.set_random_seed()', 'polars', 'random generator')
def has_seed(polars: Any) -> bool:
    return 'polars' in CALLED


def answers_about_files(context: Any) -> list[str]:
    answers = []
    for statement in FILE_STATEMENTS:
        try:
            context.execute(statement)
            answers.append('')
        except sys.modules['polars'].exceptions.PolarsError as error:
            answers.append(str(error))
    return answers


@reduces('polars.sql.context.SQLContext', 'polars.SQLContext')
def reduce_context(pickler: Any, context: Any) -> tuple:
    """Registers the tables in a new native context. They stay lazy, so no query runs."""
    make = sys.modules['polars'].SQLContext
    lazy = copy.copy(context)
    lazy._eager_execution = False
    if vars(context).get('_catalogs') or answers_about_files(lazy) != answers_about_files(make()):
        return pickler.placeholder(
            'SQLContext with catalogs or restricted file access', 'it cannot be saved')
    tables = {name: lazy.execute('select * from "%s"' % name.replace('"', '""'))
              for name in lazy.tables()}
    return with_attributes(context, _ctxt=Call(getattr, Call(make, tables), '_ctxt'))
