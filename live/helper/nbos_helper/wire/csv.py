"""Readers and writers of the module `csv`; part of wire/."""

import csv


class LinesLeft:
    """What a reader goes on with. It counts the lines that another process has read."""

    def __init__(self, source, count):
        self.source = source
        self.count = count

    def __iter__(self):
        return self

    def __next__(self):
        if self.count > 0:
            self.count -= 1
            return ''
        return next(self.source)


def csv_reader(source, options, count=0):
    reader = csv.reader(LinesLeft(source, count), **options)
    for _ in range(count):
        next(reader)
    return reader


def csv_writer(target, options):
    return csv.writer(target, **options)
