"""Flushing the kernel's own output streams costs nothing when they have no text to send."""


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
