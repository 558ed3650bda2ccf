"""Whether a buffer has changed since it was last seen, and its hash."""

from __future__ import annotations

import bisect
import mmap
import threading
from functools import partial

from ..budget import BUDGET
from ..internals import address_of_buffer
from .blobs import read_blob, write_blob
from .hashing import Digest, Hashers, hex_of
from .maps import FileStamp, is_in_blob, stamp_behind
from .pages import PAGE, NoPages, Pages

# Below this size hashing is cheaper than asking the kernel.
TRACKED_BYTES = 64 * 1024
# Below this size hashing is cheaper than finding the file that a buffer maps.
TRACKED_FILE_BYTES = 1 << 20
# Buffers remembered; more than this and those not seen for longest are forgotten.
KNOWN_BUFFERS = 100_000
# Each watched buffer may split a mapping in three, and a process has 65,530 of them.
WATCHED_BUFFERS = 10_000

# (address, bytes) of a buffer
Place = tuple[int, int]


class KnownBuffer:
    """What was at an address. Not an object: the memory may have been freed and given anew."""

    __slots__ = ('hash', 'edges', 'start', 'end', 'tracked', 'file', 'refusals')

    def __init__(self):
        self.hash: str | Digest | None = None
        self.edges = 0
        self.start = self.end = 0
        self.tracked = False
        # the file that the memory maps, unless it is a blob
        self.file: FileStamp | None = None
        # looks in a row at which it was memory that others could write unseen
        self.refusals = 0


class BufferTracker:
    """Finds changed buffers by pages where the kernel can, else by hashing all of them.

    An entry says: these bytes had this hash when their whole pages were last protected. That holds
    for whatever object lies there now, so freed and reused memory needs no special care. Bytes on
    the first and last page, which neighbours may share, are compared on their own.
    """

    def __init__(self):
        self.known = {}
        # False makes `hashes` read every buffer, whatever its pages say.
        self.trusts_pages = True
        # Whether any buffer has been in memory that other processes can write.
        self.has_shared_memory = False
        self.hashers = Hashers()
        # Needed because the hashing threads also write-protect buffers; see `watch`.
        self.lock = threading.RLock()
        # Watched page ranges do not overlap: their starts in order, and whose they are.
        self.starts = []
        self.owners = {}
        try:
            self.pages_of = Pages()
            self.pages = 'userfaultfd'
        except NoPages as reason:
            self.pages_of = None
            self.pages = 'hash'
            self.reason = str(reason)

    def hashes(self, views: dict[Place, memoryview]) -> dict[Place, str | Digest]:
        """The SHA-256 of each buffer. Those that may have changed are read, until `finish`."""
        found: dict[Place, str | Digest] = {}
        unread: dict[Place, Digest] = {}
        with self.lock:
            entries = {place: self.entry(*place) for place in views}
            for place, known in entries.items():
                if known.hash is None or not self.is_untouched(known, place[0], views[place]):
                    known.hash = None
                    self.release(known)
                    unread[place] = Digest(views[place], partial(self.watch, known, place[0]))
                elif isinstance(known.hash, Digest) and not known.hash.value:
                    unread[place] = known.hash
                else:
                    found[place] = known.hash
        BUDGET.spend_on_buffers(sum(size - each.hashed_bytes for (_, size), each in unread.items()))
        for place, digest in unread.items():
            entries[place].hash, digest.view = digest, views[place]
        self.hashers.begin(list(unread.values()))
        return {**found, **unread}

    def watch(self, known: KnownBuffer, address: int, digest: Digest) -> None:
        """Write-protects a buffer just before it is hashed, so that any later write is detected.

        If a cell interrupts the capture, the buffers that were not hashed yet are still
        unprotected, so no protection has to be undone.
        """
        with self.lock:
            if known.hash is digest and digest.view is not None:
                self.protect(known, address, digest.view)

    def finish(self) -> None:
        self.hashers.finish()

    def read_blob(self, blob: dict) -> bytes | mmap.mmap:
        """As `read_blob` of blobs.py. A map is watched at once, so that no cell hashes it again."""
        content = read_blob(blob)
        if not isinstance(content, bytes):
            with self.lock, memoryview(content) as view:
                address = address_of_buffer(view)
                known = self.entry(address, view.nbytes)
                self.protect(known, address, view)
                known.hash = blob['hash']
        return content

    def entry(self, address: int, nbytes: int) -> KnownBuffer:
        known = self.known.get((address, nbytes))
        if known is None:
            known = self.known[address, nbytes] = KnownBuffer()
            self.forget_oldest()
        return known

    def is_untouched(self, known, address, view):
        if not self.trusts_pages:
            return False
        with self.lock:
            if not known.tracked or self.pages_of.written(known.start, known.end):
                return False
        if known.file is not None and not known.file.holds():
            return False
        return known.edges == self.edges_of(known, address, view)

    def edges_of(self, known, address, view):
        """A hash of the bytes before the first and after the last whole page."""
        return hash((bytes(view[:known.start - address]), bytes(view[known.end - address:])))

    def protect(self, known: KnownBuffer, address: int, view: memoryview) -> None:
        """Starts watching a buffer's whole pages. One that is not `tracked` is hashed next time."""
        full = len(self.starts) >= WATCHED_BUFFERS and not known.tracked
        if self.pages_of is None or view.nbytes < TRACKED_BYTES or full:
            self.release(known)
            return
        known.start = -(-address // PAGE) * PAGE
        known.end = (address + view.nbytes) // PAGE * PAGE
        try:
            known.file = self.file_behind(known, address, view)
            self.pages_of.protect(known.start, known.end)
        except OSError:
            self.release(known)
            return
        if not known.tracked:
            self.own(known)
        known.tracked = True
        known.edges = self.edges_of(known, address, view)

    def file_behind(self, known: KnownBuffer, address: int, view: memoryview) -> FileStamp | None:
        """The file whose writers could change this memory, as with weights that a library maps.

        Raises OSError where others could change it unseen.
        """
        if is_in_blob(address, known.end):
            return None
        # A page that was never read is of no kind yet.
        _ = view[known.start - address]
        if not self.pages_of.of_file(known.start, known.end):
            return None
        # Shared memory stays shared, so it is asked about again after 1, 3, 7, ... refusals only.
        is_due = view.nbytes >= TRACKED_FILE_BYTES and known.refusals & (known.refusals + 1) == 0
        stamp = stamp_behind(known.start, known.end) if is_due else None
        known.refusals = known.refusals + 1 if stamp is None else 0
        if stamp is None:
            self.has_shared_memory = True
            raise OSError('shared memory, or a file whose changes cannot be seen')
        return stamp

    def own(self, known):
        """Protecting cleared the marks of these pages for every other entry that lies on them."""
        at = bisect.bisect_left(self.starts, known.start)
        if at > 0 and self.owners[self.starts[at - 1]].end > known.start:
            at -= 1
        last = at
        while last < len(self.starts) and self.starts[last] < known.end:
            self.owners.pop(self.starts[last]).tracked = False
            last += 1
        self.starts[at:last] = [known.start]
        self.owners[known.start] = known

    def release(self, known):
        if known.tracked:
            known.tracked = False
            del self.owners[known.start]
            del self.starts[bisect.bisect_left(self.starts, known.start)]

    def forget_oldest(self):
        if len(self.known) <= KNOWN_BUFFERS:
            return
        for key in list(self.known)[:KNOWN_BUFFERS // 4]:
            self.release(self.known.pop(key))

    def write_blob(self, content, content_hash=None):
        """Content as a Blob of log/entries.ts; `content_hash` is what `hashes` said of it."""
        if isinstance(content, bytes):
            return write_blob(content, content_hash)
        view = memoryview(content).cast('B')
        address = address_of_buffer(view)
        known = self.known.get((address, view.nbytes))
        if known is None or not known.tracked or hex_of(known.hash or '') != content_hash:
            return write_blob(view, content_hash)
        return write_blob(view, content_hash, lambda: self.is_untouched(known, address, view))
