"""Prints the changes of library tables that go unnoticed. Argument: the folder of the helper."""

import sys
import types

sys.path.insert(0, sys.argv[1])
from nbos_helper.library_tables import Group, LibraryTables, Table, namespace_of  # noqa: E402
from nbos_helper.namespace.derived_keys import DerivedKeys  # noqa: E402

SOURCE = """
from collections import OrderedDict
class Settings:
    def __init__(self):
        self.level = None
settings, registry, ordered = Settings(), {}, OrderedDict()
def global_name(value):
    global level
    level = value
def instance_attribute(value):
    settings.level = value
def class_attribute(value):
    Settings.default = value
def item(value):
    registry['key'] = value
def update(value):
    registry.update(key=value)
def ordered_item(value):
    ordered['key'] = value
"""
module = types.ModuleType('library')
exec(SOURCE, vars(module))
dicts = [namespace_of(each) for each in (module, module.settings, module.Settings)]
libraries = LibraryTables()
libraries.count = len(sys.modules)
dicts += [module.registry, module.ordered]
libraries.groups = [Group([Table(('library',), each, True) for each in dicts])]
# Enough calls for the interpreter to specialize the assignment.
values = [object() for _ in range(200)]
changes = [each for each in vars(module).values() if isinstance(each, types.FunctionType)]
for change in changes:
    for value in values:
        change(value)
        if not list(libraries.changed()) or list(libraries.changed()):
            print(change.__name__)
            break
# An import rebuilds the last group, which must not hide an earlier change.
libraries.modules = set(sys.modules)
for change in changes:
    change(values[0])
libraries.modules.remove('types')
libraries.count = 0
if len(list(libraries.changed())) != len(dicts) or len(libraries.groups[0].tables) == len(dicts):
    print('changes before an import')
derived = DerivedKeys(lambda keys: list(map(repr, keys)))
for keys in ('ab', 'abc', 'abc', 'acb', 'ac', 'cde', ['c', ()], ['c', (), 1], '', 'a'):
    if derived.of(dict.fromkeys(keys)) != list(map(repr, keys)):
        print('derived keys of', keys)
print(len(changes), 'tried')
