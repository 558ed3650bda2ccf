"""Work that ipykernel repeats for each cell, and whose result nobody needs."""

import sys


def take_shortcuts(kernel):
    # So long ipykernel waits before each reply, for outputs to be there first. The agent holds the
    # reply back until they are.
    kernel._execute_sleep = 0.0
    for stream in (sys.stdout, sys.stderr):
        flush_only_text(stream)
    if can_skip_announcement(kernel):
        skip_announcement(kernel)


def flush_only_text(stream):
    """ipykernel flushes both streams before each display, and twice at the end of each cell.

    Every time it wakes the thread that sends messages and waits for it, even if nothing was
    written. That took four fifths of the time of a display.
    """
    if not hasattr(stream, '_buffers'):
        # An older ipykernel, whose text may also wait in that thread.
        return
    send_text, flush = stream._flush, stream.flush
    is_sending = False

    def send():
        nonlocal is_sending
        is_sending = True
        try:
            send_text()
        finally:
            is_sending = False

    def flush_text():
        # In this order: the other thread takes the text out of the buffers after it says so.
        if stream._buffers or is_sending:
            flush()

    stream._flush, stream.flush = send, flush_text


def can_skip_announcement(kernel):
    return all(hasattr(kernel, name)
               for name in ('_publish_status', '_publish_execute_input', 'get_parent'))


def skip_announcement(kernel):
    """Leaves out `busy` and `execute_input` of a cell for which the agent has sent them."""
    publish_status, publish_input = kernel._publish_status, kernel._publish_execute_input

    def status(state, channel, parent=None):
        request = parent or kernel.get_parent(channel) or {}
        if not (state == 'busy' and is_announced(request)):
            publish_status(state, channel, parent)

    def execute_input(code, parent, execution_count):
        if not is_announced(parent):
            publish_input(code, parent, execution_count)

    kernel._publish_status, kernel._publish_execute_input = status, execute_input


def is_announced(request):
    try:
        return request['metadata']['nbos']['announced'] is True
    except (KeyError, TypeError):
        return False
