"""Many small buffers of one unit travel in a few blobs.

Each blob is a file that hosts sync, check and store, so a list of thousands of images would keep
the disks of all its hosts busy for minutes.
"""

import hashlib

from ..budget import BUDGET
from ..kernel import INLINE_BYTES

# A unit with fewer small buffers keeps them apart, so that a change sends only its own buffer.
PACKED_FROM = 256
BUFFERS_A_PACK = 64


class Pack:
    """Small buffers, joined only when they are written."""

    def __init__(self, views):
        self.views = views
        self.nbytes = sum(view.nbytes for view in views)

    def digest(self):
        """Hex SHA-256 of the joined buffers."""
        BUDGET.spend_on_buffers(self.nbytes)
        digest = hashlib.sha256()
        for view in self.views:
            digest.update(view)
        return digest.hexdigest()


def pack(views):
    """Returns (large views and then Packs, layout), or (views, None) when few views are small.

    The layout has (number of the blob, start, end) for each view, in bytes.
    """
    small = [at for at, view in enumerate(views) if view.nbytes <= INLINE_BYTES]
    if len(small) < PACKED_FROM:
        return views, None
    blobs, places = [], {}
    for at, view in enumerate(views):
        if view.nbytes > INLINE_BYTES:
            places[at] = (len(blobs), 0, view.nbytes)
            blobs.append(view)
    for first in range(0, len(small), BUFFERS_A_PACK):
        group, start = small[first:first + BUFFERS_A_PACK], 0
        for at in group:
            places[at] = (len(blobs), start, start + views[at].nbytes)
            start += views[at].nbytes
        blobs.append(Pack([views[at] for at in group]))
    return blobs, [places[at] for at in range(len(views))]


def unpack(blobs, layout):
    """The buffers in their first order. Small buffers are bytes, as inline blobs are."""
    return [
        blobs[number] if end - start > INLINE_BYTES else bytes(blobs[number][start:end])
        for number, start, end in layout
    ]
