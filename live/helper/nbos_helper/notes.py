"""Messages of the helper itself: to the agent, and notes for the user under a cell."""

import contextlib
import sys

from .kernel import HELPER


def current_request() -> dict:
    kernel = HELPER.kernel
    return kernel.get_parent('shell') if hasattr(kernel, 'get_parent') else kernel._parent_header


def tell_agent(kind, content, metadata=None):
    """An iopub message that the agent or the gateway takes for itself."""
    kernel = HELPER.kernel
    return kernel.session.send(
        kernel.iopub_socket, kind, content, current_request(), ident=kernel._topic(kind),
        metadata=metadata)


def note_parts(kind: str, *texts: str) -> dict:
    """A `stream` message's content and metadata.

    live/protocol/jupyter/user-notes.ts lists the values of `kind`.
    """
    text = ''.join(f'NotebookOS: {text}\n' for text in texts)
    return {'content': {'name': 'stderr', 'text': text}, 'metadata': {'nbos_note': kind}}


def say(kind: str, *texts: str) -> None:
    """Shows each text as a note under the running cell, wherever the user has sys.stderr lead."""
    if texts:
        flush_output()
        tell_agent('stream', **note_parts(kind, *texts))


def flush_output():
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(Exception):
            stream.flush()
