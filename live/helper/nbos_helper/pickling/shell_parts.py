"""Variables that hold a part of IPython, as `f = get_ipython().display_formatter` does.

On a standby they hold that part of its own IPython, and no copy, which nothing would heed.
"""

from ..naming import the_shell
from ..wire import part_of_shell

PARTS = (
    'Completer alias_manager compile display_formatter display_pub displayhook events'
    ' extension_manager history_manager input_transformer_manager kernel magics_manager'.split()
)


def parts_of_shell():
    """id → (object, how to find it)"""
    shell, found = the_shell(), {}
    if shell is None:
        return found
    for name in PARTS:
        part = getattr(shell, name, None)
        found[id(part)] = (part, (name,))
    for mime, formatter in shell.display_formatter.formatters.items():
        found[id(formatter)] = (formatter, ('display_formatter', mime))
    return found


def reduce_shell_part(pickler, obj):
    run = pickler.run
    if id(obj) not in run.shell_parts:
        handler = run.classify(type(obj))
        return NotImplemented if handler is None else handler(pickler, obj)
    run.frozen.add(id(obj))
    return part_of_shell, run.shell_parts[id(obj)][1]
