"""What a cell has put in the place of `sys.stdout` and `sys.stderr` for those after it."""

import sys

from ..support import place
from ..wire import STREAMS


@place('output streams')
class OutputStreams:
    """name → stream, None for the kernel's own."""

    names = ('stdout', 'stderr')
    # Once there were some, none are told of too.
    had = False
    # For `put_streams`: while state is applied both are a sink.
    waiting = {}

    @staticmethod
    def take():
        found = {name: getattr(sys, name) for name in OutputStreams.names}
        found = {name: None if stream is STREAMS[name] else stream
                 for name, stream in found.items()}
        OutputStreams.had |= any(stream is not None for stream in found.values())
        return found if OutputStreams.had else {}

    @staticmethod
    def give(value):
        OutputStreams.had = True
        OutputStreams.waiting = value


def put_streams():
    waiting, OutputStreams.waiting = OutputStreams.waiting, {}
    for name, stream in waiting.items():
        setattr(sys, name, STREAMS[name] if stream is None else stream)
