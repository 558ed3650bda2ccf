"""Imports the package `nbos_helper` into a kernel from one file, and leaves no trace of it.

The agent runs this text and calls `load`.
"""

import contextlib
import importlib.abc
import importlib.util
import json
import marshal
import os
import sys

PACKAGE = 'nbos_helper'


class Archive(importlib.abc.MetaPathFinder, importlib.abc.InspectLoader):
    """Modules from memory. Tracebacks ask it for their text, also when the file is gone."""

    def __init__(self, texts, codes):
        self.texts = texts
        self.codes = codes

    def find_spec(self, name, path, target=None):
        return importlib.util.spec_from_loader(name, self) if name in self.texts else None

    def is_package(self, name):
        return any(each.startswith(name + '.') for each in self.texts)

    def get_source(self, name):
        return self.texts[name]

    def get_code(self, name):
        return self.codes[name]


def read_archive(source, digest, cache):
    """Compiled by the first kernel of its Python, and later only read."""
    compiled = os.path.join(cache, '%s-%s.bin' % (digest, importlib.util.MAGIC_NUMBER.hex()))
    if cache:
        with contextlib.suppress(Exception), open(compiled, 'rb') as file:
            return Archive(*marshal.loads(file.read()))
    with open(source, encoding='utf-8') as file:
        texts = json.load(file)
    codes = {
        name: compile(text, name.replace('.', '/') + '.py', 'exec') for name, text in texts.items()
    }
    if cache:
        with contextlib.suppress(OSError):
            part = '%s.%d' % (compiled, os.getpid())
            with open(part, 'wb') as file:
                file.write(marshal.dumps((texts, codes)))
            os.replace(part, compiled)
    return Archive(texts, codes)


def load(source, digest, cache):
    """`source` is a JSON file of module name → text, `digest` its hash.

    `cache` is a folder for what the modules compile to, '' for none.
    """
    archive = read_archive(source, digest, cache)
    sys.meta_path.insert(0, archive)
    # With `-X lazy_imports=all`, the package would look for its modules when they are gone.
    mode = getattr(sys, 'get_lazy_imports', str)()
    set_mode = getattr(sys, 'set_lazy_imports', str)
    set_mode('normal')
    try:
        importlib.import_module(PACKAGE + '.install')
    finally:
        set_mode(mode)
        sys.meta_path.remove(archive)
        for name in archive.texts:
            sys.modules.pop(name, None)
