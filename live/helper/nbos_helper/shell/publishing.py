"""Adjusts how the kernel publishes its outputs."""

import atexit
import json
from typing import Any

from ..kernel import HELPER
from ..notes import note_parts

# Signature, header, parent, metadata, content and buffers follow this frame.
DELIMITER = b'<IDS|MSG>'
LAST_STATUS_SECONDS = 2


def keep_all_output(kernel):
    """A publisher drops what its reader has not taken once a thousand messages wait, and the agent
    may have to wait for a core. What waits without limit here is bounded by the agent, which reads
    all and spills to disk."""
    thread = getattr(kernel, 'iopub_thread', None)
    if thread is None:
        return
    import zmq

    # In the thread that owns the socket. Connections that exist already heed it too.
    thread.schedule(lambda: thread.socket.setsockopt(zmq.SNDHWM, 0))


def close_outputs_last(kernel: Any) -> None:
    """Makes the exit wait for the control thread, which publishes `idle` after a shutdown request.

    ipykernel closes its outputs first. It logs the failed `idle` with a traceback, which lands in
    the user's log file if the root logger has one.
    """
    thread = getattr(kernel, 'control_thread', None)
    if thread is None:
        return

    # Exit handlers run in reverse order, so this one runs before ipykernel's.
    @atexit.register
    def end_control_thread() -> None:
        if thread.is_alive():
            thread.stop()
            thread.join(LAST_STATUS_SECONDS)


def leave_out_huge_output(kernel):
    """Sends a note in place of an output that the agent would refuse after reading all of it."""
    thread = getattr(kernel, 'iopub_thread', None)
    if thread is None:
        return
    send = thread.send_multipart

    def send_multipart(frames, *args, **kwargs):
        size = sum(memoryview(frame).nbytes for frame in frames)
        _, _, _, parent, _, _, *buffers = frames[frames.index(DELIMITER):]
        is_long = size > HELPER.output_bytes
        if not is_long and len(buffers) <= HELPER.output_buffers:
            return send(frames, *args, **kwargs)
        amount = '%.1f MB' % (size / 1e6) if is_long else '%d buffers' % len(buffers)
        text = 'an output of %s was left out: it is too large to be sent.' % amount
        note = kernel.session.msg(
            'stream', parent=json.loads(parent), **note_parts('output-lost', text))
        return send(kernel.session.serialize(note))

    thread.send_multipart = send_multipart
