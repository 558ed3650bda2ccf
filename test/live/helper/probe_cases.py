"""Changes one private part of Python at a time, as a later version may, and prints each change
that the probes miss. Argument: the folder of the helper."""

import abc
import asyncio
import dataclasses
import dis
import enum
import gc
import importlib
import os
import random
import sqlite3  # noqa: F401 Its cursors are probed only where it is loaded.
import sys
import tempfile
import threading
import types

sys.path.insert(0, sys.argv[1])
from nbos_helper import import_watch, internals  # noqa: E402
from nbos_helper import libraries  # noqa: E402, F401
from nbos_helper.shell import probes  # noqa: E402

machinery = importlib._bootstrap


def renamed_import_function():
    code = machinery._find_and_load.__code__
    machinery._find_and_load.__code__ = code.replace(co_name='_load')


def no_lock_managers():
    import_watch.LOCK_MANAGERS = ('_Absent',)


def after_init(cls, change):
    original = cls.__init__
    cls.__init__ = lambda self, *args, **named: (original(self, *args, **named), change(self))[0]


def renamed(cls, name):
    return lambda: after_init(cls, lambda obj: setattr(obj, name + '_', vars(obj).pop(name)))


def hidden_from_collector(is_hidden):
    original = gc.get_referents
    return lambda: setattr(gc, 'get_referents', lambda *objects: [
        each for each in original(*objects) if not is_hidden(objects, each)])


def renamed_opcode(name):
    original = dis.get_instructions
    return lambda: setattr(dis, 'get_instructions', lambda code: (
        types.SimpleNamespace(opname=each.opname.replace(name, 'OTHER'), opcode=each.opcode,
                              argval=each.argval) for each in original(code)))


def unknown_layout():
    internals.IS_LAYOUT_KNOWN = probes.IS_LAYOUT_KNOWN = False


def another_enum_table():
    original = enum.EnumMeta.__new__

    def new(*args, **named):
        cls = original(*args, **named)
        cls._index_ = {}
        return cls

    enum.EnumMeta.__new__ = staticmethod(new)


def rename_class(cls):
    return lambda: setattr(cls, '__qualname__', 'Other')


OBJECTS = 'objects of the standard library'
# The change, what the pin must name, and the first Python that has the part.
CHANGES = [
    (renamed_import_function, 'imports', 9),
    (no_lock_managers, 'imports', 9),
    (hidden_from_collector(lambda _, each: type(each) is tuple), 'lazy imports', 15),
    (unknown_layout, 'the order of sets', 9),
    (unknown_layout, 'cached functions', 9),
    (hidden_from_collector(lambda _, each: type(each) is int), 'the settings of libraries', 9),
    (hidden_from_collector(lambda _, each: each == 'first'), 'cached functions', 9),
    (lambda: setattr(abc, '_get_dump', lambda cls: ((),)), 'classes', 9),
    (another_enum_table, 'classes', 9),
    (hidden_from_collector(lambda _, each: each == {'number': str}), 'annotations', 14),
    (renamed_opcode('STORE_DEREF'), 'bytecode', 9),
    (renamed_opcode('IMPORT_NAME'), 'bytecode', 9),
    (renamed(threading.Thread, '_args'), 'threads', 9),
    (renamed(asyncio.Queue, '_getters'), 'asyncio', 9),
    (renamed(asyncio.Event, '_waiters'), 'asyncio', 9),
    (hidden_from_collector(lambda _, each: type(each).__name__ == 'Statement'), 'SQLite', 11),
    (rename_class(type(dataclasses._FIELD)), OBJECTS, 9),
    (rename_class(tempfile._TemporaryFileWrapper), OBJECTS, 9),
    (lambda: setattr(random, '_inst', random.Random()), OBJECTS, 9),
]


def reason_after(change):
    read, write = os.pipe()
    if (child := os.fork()) == 0:
        try:
            change()
            probes.run_probes()
            os.write(write, probes.FailedProbes.reason.encode())
        finally:
            os._exit(0)
    os.close(write)
    os.waitpid(child, 0)
    with open(read) as file:
        return file.read()


print(reason_after(lambda: None) or 'all probes pass')
for at, (change, part, minor) in enumerate(CHANGES):
    if sys.version_info >= (3, minor) and part not in reason_after(change):
        print(f'missed: change {at}, of {part}')
for part in probes.PROBES:
    if not any(each in part for _, each, _ in CHANGES):
        print('no change breaks:', part)
