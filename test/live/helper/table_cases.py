"""Prints the changes of library tables that go unnoticed. Argument: the folder of the helper."""

import os
import sys
import types

sys.path.insert(0, sys.argv[1])
from nbos_helper import internals  # noqa: E402
from nbos_helper.dict_versions import DictVersions  # noqa: E402
from nbos_helper.library_tables import Group, LibraryTables, Table, namespace_of  # noqa: E402
from nbos_helper.namespace.derived_keys import DerivedKeys  # noqa: E402

assert internals.IS_LAYOUT_KNOWN
if 'unknown-layout' in sys.argv:
    internals.IS_LAYOUT_KNOWN, internals.ctypes = False, None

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
libraries.stamp = None
if len(list(libraries.changed())) != len(dicts) or len(libraries.groups[0].tables) == len(dicts):
    print('changes before an import')
has_versions = internals.IS_LAYOUT_KNOWN and sys.version_info < (3, 14) and 't' not in sys.abiflags
if has_versions and not DictVersions(({'a': 1},)).words:
    print('dicts have no versions')
for code in ("del d['a']", "d.pop('a')", 'd.popitem()', 'd.clear()', "d.setdefault('b')",
             "d |= {'a': 2}", "d.__init__(b=2)", "empty.update(d)", "exec('a = 2', {}, d)",
             'owner.a = object()', 'del owner.a'):
    compiled = compile(code, '', 'exec')
    for _ in range(100):
        names = {'d': {'a': 1}, 'empty': {}, 'owner': module.Settings()}
        names['owner'].__dict__ = names['d']
        group = Group([Table(('library',), names[name], True) for name in ('d', 'empty')])
        exec(compiled, names)
        if not group.take_candidates():
            print(code)
            break
if os.fork() == 0:
    module.item(values[1])
    os._exit(0 if list(libraries.changed()) else 1)
if os.wait()[1] != 0:
    print('a change in a fork')
derived = DerivedKeys(lambda keys: list(map(repr, keys)))
for keys in ('ab', 'abc', 'abc', 'acb', 'ac', 'cde', ['c', ()], ['c', (), 1], '', 'a'):
    if derived.of(dict.fromkeys(keys)) != list(map(repr, keys)):
        print('derived keys of', keys)
print(len(changes), 'tried')
