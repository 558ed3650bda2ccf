"""Blobs: content by its SHA-256, inline or as a file of the spool, signed with the kernel's key."""

from __future__ import annotations

import base64
import contextlib
import errno
import hashlib
import hmac
import mmap
import os
import time
from collections.abc import Callable, Iterator
from typing import IO

from ..budget import BUDGET, PutOff
from ..kernel import CROWDED_INLINE_BYTES, HELPER, INLINE_BYTES
from .maps import map_blob
from .sparse import append
from .write_back import write_back

CHUNK_BYTES = 1 << 20
# What waits in memory for the disk holds up the syncs of every other file of that disk.
MOST_UNSYNCED_BYTES = 4 << 20
# Deleting a file of gigabytes at once cannot be interrupted, so it is shortened in such steps.
DELETED_BYTES = 32 << 20
PART = '.part'


class BlobRefused(Exception):
    """A blob is missing, or is not what its hash and signature say."""


class NoRoom(OSError):
    """The disk cannot take a blob of `nbytes`. The agent may free space and ask again."""

    def __init__(self, number: int, nbytes: int) -> None:
        super().__init__(number, os.strerror(number))
        self.nbytes = nbytes


class Unrecorded:
    """Spool files that no record lists, because their capture was postponed or is still running.

    A later capture reuses the files that it needs. `HASH.part` holds the first bytes of a blob.
    """

    paths: set[str] = set()
    is_capturing = False

    @staticmethod
    @contextlib.contextmanager
    def capturing() -> Iterator[None]:
        """Tracks the files that the block writes, and deletes them if the block fails."""
        Unrecorded.is_capturing = True
        try:
            yield
        except PutOff:
            raise
        except Exception:
            BUDGET.begin(None)
            Unrecorded.keep_only(set())
            raise
        finally:
            Unrecorded.is_capturing = False
        Unrecorded.hand_over()

    @staticmethod
    def keep_only(hashes: set[str]) -> None:
        for path in sorted(Unrecorded.paths):
            if os.path.basename(path).removesuffix(PART) not in hashes:
                with contextlib.suppress(FileNotFoundError):
                    Unrecorded.delete(path)
                Unrecorded.paths.discard(path)

    @staticmethod
    def hand_over() -> None:
        """Call when a capture is complete. The agent takes the blobs that its record names."""
        for path in Unrecorded.paths:
            if path.endswith(PART):
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(path)
        Unrecorded.paths.clear()

    @staticmethod
    def delete(path: str) -> None:
        part = path.removesuffix(PART) + PART
        Unrecorded.rename(path, part)
        for size in range(os.path.getsize(part) - DELETED_BYTES, 0, -DELETED_BYTES):
            os.truncate(part, size)
            BUDGET.check()
        os.unlink(part)
        Unrecorded.paths.discard(part)

    @staticmethod
    def rename(path: str, to: str) -> None:
        os.rename(path, to)
        Unrecorded.paths.discard(path)
        Unrecorded.paths.add(to)


def room_fields(error: Exception) -> dict[str, int]:
    return {'unwrittenBytes': error.nbytes} if isinstance(error, NoRoom) else {}


@contextlib.contextmanager
def needing_room(nbytes: int) -> Iterator[None]:
    """Raises NoRoom in place of the error of a full disk."""
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise NoRoom(error.errno, nbytes) from None
        raise


def sign(content_hash):
    """Hex HMAC-SHA256 of a content hash under the kernel's key."""
    return hmac.new(HELPER.key, content_hash.encode(), 'sha256').hexdigest()


def write_blob(content, content_hash=None, is_still=None):
    """Content as a Blob of log/entries.ts; what is too large to be inline is a file of the spool.

    `content_hash`, when it is known, saves writing what is there already. `is_still` says, after
    it is written, whether it has not changed since it was hashed.
    """
    view = memoryview(content).cast('B')
    HELPER.inline_left -= view.nbytes
    if view.nbytes > (INLINE_BYTES if HELPER.inline_left > 0 else CROWDED_INLINE_BYTES):
        if isinstance(content, bytes):
            is_still = never_changes
        content_hash = spool(view, content_hash, is_still)
        return {'hash': content_hash, 'bytes': view.nbytes, 'mac': sign(content_hash)}
    return inline_blob(bytes(view))


def inline_blob(content: bytes) -> dict:
    content_hash = hashlib.sha256(content).hexdigest()
    return {'hash': content_hash, 'bytes': len(content), 'mac': sign(content_hash),
            'inline': base64.b64encode(content).decode()}


def never_changes():
    return True


def spool(view, content_hash, is_still):
    """Writes a blob's file unless there is one; its hash."""
    if content_hash is not None and is_blob_there(content_hash):
        return content_hash
    folder = os.path.join(HELPER.directory, 'spool')
    part = os.path.join(folder, '%x' % time.time_ns() + PART)
    if content_hash is not None and is_still is not None:
        append_to_part(view, os.path.join(folder, content_hash + PART), part, is_still)
    if content_hash is None or is_still is None or not is_still():
        with needing_room(view.nbytes), spool_file(part, 'wb') as file:
            content_hash = copy_and_hash(view, file)
    # An existing file may belong to a record that the agent has not taken yet.
    is_new = not os.path.exists(os.path.join(folder, content_hash))
    os.rename(part, os.path.join(folder, content_hash))
    Unrecorded.paths.discard(part)
    if Unrecorded.is_capturing and is_new:
        Unrecorded.paths.add(os.path.join(folder, content_hash))
    return content_hash


def append_to_part(view: memoryview, begun: str, part: str, is_still: Callable[[], bool]) -> None:
    """Writes `view` to the file `part`, resuming from the partial file `begun` if that exists.

    If the capture is postponed and `is_still()` holds, the bytes written so far are kept in
    `begun`.
    """
    written = 0
    if begun in Unrecorded.paths and os.path.exists(begun):
        written = os.path.getsize(begun)
        Unrecorded.rename(begun, part)
    try:
        with needing_room(view.nbytes - written), spool_file(part, 'ab') as file:
            write_all(file, view[written:])
    except PutOff:
        if is_still():
            Unrecorded.rename(part, begun)
        raise


@contextlib.contextmanager
def spool_file(path: str, mode: str) -> Iterator[IO[bytes]]:
    try:
        with whole_file(path, mode) as file:
            yield file
            write_back(file)
    except PutOff:
        Unrecorded.paths.add(path)
        raise


def copy_and_hash(view, file):
    """Each chunk is copied, then hashed and written: a thread of the user that writes on cannot
    make the file another than its name says."""
    digest = hashlib.sha256()
    for at in range(0, view.nbytes, CHUNK_BYTES):
        chunk = bytes(view[at:at + CHUNK_BYTES])
        digest.update(chunk)
        write_all(file, chunk)
        if (at + CHUNK_BYTES) % MOST_UNSYNCED_BYTES == 0:
            write_back(file)
    return digest.hexdigest()


def is_blob_there(content_hash):
    spooled = os.path.join(HELPER.directory, 'spool', content_hash)
    return os.path.exists(spooled) or os.path.exists(os.path.join(HELPER.blobs, content_hash))


def write_whole(path, content):
    """Writes a file that exists under its name only when it is complete."""
    temporary = path + PART
    with whole_file(temporary) as file:
        write_all(file, content)
        os.rename(temporary, path)


@contextlib.contextmanager
def whole_file(temporary, mode='wb'):
    """A private file for writing; removed when its writer fails."""
    try:
        with open(temporary, mode, buffering=0, opener=open_private) as file:
            yield file
    except PutOff:
        raise
    except BaseException:
        with contextlib.suppress(OSError):
            os.unlink(temporary)
        raise


def write_all(file, content):
    left = memoryview(content)
    while len(left) > 0:
        append(file, left[:MOST_UNSYNCED_BYTES])
        left = left[MOST_UNSYNCED_BYTES:]
        BUDGET.check()
        if len(left) > 0:
            write_back(file)


def open_private(path, flags):
    return os.open(path, flags, 0o600)


def read_blob(blob):
    """The content of a Blob, verified: bytes when inline, else a private map of its file.

    The map is copy-on-write, so that arrays can lie on it and be changed. Raises BlobRefused.
    A file that the agent has just `checked` against its hash is not read again.
    """
    content_hash = blob['hash']
    if not hmac.compare_digest(sign(content_hash), blob['mac']):
        raise BlobRefused('blob %s is not signed with the key of this kernel' % content_hash)
    if 'inline' in blob:
        content = base64.b64decode(blob['inline'])
    else:
        content = map_file(os.path.join(HELPER.blobs, content_hash), blob['bytes'])
    # Taken off, because the mark holds for this one load and the blob may be kept.
    is_checked = blob.pop('checked', False) and 'inline' not in blob
    if len(content) != blob['bytes'] or not (
            is_checked or hashlib.sha256(content).hexdigest() == content_hash):
        raise BlobRefused('blob %s has other content than its name says' % content_hash)
    if isinstance(content, mmap.mmap):
        # Hashing has read all pages into this process. A standby may never need them.
        content.madvise(mmap.MADV_DONTNEED)
    return content


def map_file(path: str, size: int) -> bytes | mmap.mmap:
    try:
        return map_blob(path, size) if size > 0 else b''
    except (OSError, ValueError) as error:
        raise BlobRefused('blob file %s: %s' % (path, error)) from None
