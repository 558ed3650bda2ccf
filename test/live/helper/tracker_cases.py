"""Cases of the buffer tracker, without a kernel: prints one JSON object name → what was seen.

A case gives the list of `changed` answers, after a first look that is always a change.
"""

from __future__ import annotations

import contextlib
import ctypes
import hashlib
import json
import mmap
import os
import random
import resource
import sys
import tempfile
import time
from typing import IO
from unittest import mock

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..', '..', 'live', 'helper'))
from nbos_helper import budget  # noqa: E402
from nbos_helper.budget import BUDGET  # noqa: E402
from nbos_helper.buffers import blobs, maps, pages, tracker as buffer_tracker  # noqa: E402
from nbos_helper.buffers.hashing import hex_of  # noqa: E402
from nbos_helper.kernel import HELPER  # noqa: E402
from nbos_helper.buffers.tracker import BufferTracker  # noqa: E402

HELPER.key = b'key'
MB = 1 << 20
# The file systems of tests keep times to a few milliseconds.
maps.SETTLED_NS = 20_000_000


def place(buffer):
    return ctypes.addressof(ctypes.c_char.from_buffer(buffer))


def fingerprint(
    tracker: BufferTracker, address: int, nbytes: int, view: memoryview,
) -> tuple[bool, str]:
    """(whether the hash differs from the last one at this place, the hash)."""
    before = hex_of(tracker.entry(address, nbytes).hash or '')
    now = hex_of(tracker.hashes({(address, nbytes): view})[address, nbytes])
    tracker.finish()
    return now != before, now


def look(tracker, buffer):
    view = memoryview(buffer).cast('B')
    changed, content_hash = fingerprint(tracker, place(buffer), len(view), view)
    assert content_hash == hashlib.sha256(view).hexdigest(), 'a stale hash'
    return changed


def mapped(size, flags=mmap.MAP_PRIVATE):
    memory = mmap.mmap(-1, size, flags=flags | mmap.MAP_ANONYMOUS)
    memory[:] = os.urandom(size)
    return memory


def plain(tracker):
    array = bytearray(os.urandom(MB))
    seen = [look(tracker, array), look(tracker, array)]
    array[MB // 2] ^= 1
    seen += [look(tracker, array), look(tracker, array)]
    array[0] ^= 1
    seen.append(look(tracker, array))
    array[-1] ^= 1
    seen += [look(tracker, array), look(tracker, array)]
    return seen


def same_bytes_written(tracker):
    array = bytearray(os.urandom(MB))
    look(tracker, array)
    array[5000] = array[5000]
    return [look(tracker, array)]


def read_into(tracker):
    array = bytearray(os.urandom(MB))
    look(tracker, array)
    with tempfile.TemporaryFile() as file:
        file.write(os.urandom(MB))
        file.seek(0)
        file.readinto(memoryview(array)[4096 * 8:4096 * 9])
    seen = [look(tracker, array), look(tracker, array)]
    reader, writer = os.pipe()
    os.write(writer, b'from the kernel')
    os.readv(reader, [memoryview(array)[8192 * 4:8192 * 4 + 15]])
    return seen + [look(tracker, array)]


def forked(tracker):
    array = bytearray(os.urandom(MB))
    look(tracker, array)
    child = os.fork()
    if child == 0:
        array[70000] ^= 1
        os._exit(0)
    os.waitpid(child, 0)
    seen = [look(tracker, array)]
    array[90000] ^= 1
    return seen + [look(tracker, array), look(tracker, array)]


def mapped_again(tracker):
    """Memory given back and mapped anew at the same place."""
    libc = ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p
    libc.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t] + [ctypes.c_int] * 3 + [ctypes.c_long]
    libc.munmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t]
    private, fixed = 0x22, 0x10
    where = libc.mmap(None, MB, 3, private, -1, 0)
    array = (ctypes.c_char * MB).from_address(where)
    array[:] = os.urandom(MB)
    seen = [look(tracker, array), look(tracker, array)]
    libc.munmap(where, MB)
    assert libc.mmap(where, MB, 3, private | fixed, -1, 0) == where
    seen.append(look(tracker, array))
    array[:] = os.urandom(MB)
    seen.append(look(tracker, array))
    libc.madvise(ctypes.c_void_p(where), ctypes.c_size_t(MB), 4)
    return seen + [look(tracker, array)]


def freed_and_given_anew(tracker):
    """A new buffer over part of a freed one takes its pages; the old place is hashed again."""
    memory = mapped(4 * MB)
    first = memoryview(memory)[:2 * MB]
    second = memoryview(memory)[MB:3 * MB]
    seen = []
    for view in (first, second):
        seen.append(fingerprint(tracker, place(memory) + (MB if view is second else 0),
                                2 * MB, view)[0])
    memory[MB + 5000] ^= 1
    seen.append(fingerprint(tracker, place(memory) + MB, 2 * MB, second)[0])
    seen.append(fingerprint(tracker, place(memory), 2 * MB, first)[0])
    del first, second
    return seen


def neighbours(tracker):
    """Buffers that share a page: a write to one is not lost by looking at the other."""
    memory = mapped(MB)
    cut = 300_001
    views = [memoryview(memory)[:cut], memoryview(memory)[cut:]]
    places = [place(memory), place(memory) + cut]

    def both():
        return [fingerprint(tracker, at, len(v), v)[0] for at, v in zip(places, views)]

    seen = both()
    memory[cut - 1] ^= 1
    seen += both()
    memory[cut] ^= 1
    seen += both()
    seen += both()
    views.clear()
    return seen


def shared(tracker):
    """Others may write shared memory through a mapping of their own."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(os.urandom(MB))
        file.flush()
        memory = mmap.mmap(file.fileno(), MB)
        other = mmap.mmap(file.fileno(), MB)
        seen = [look(tracker, memory)]
        other[5000] ^= 1
        return seen + [look(tracker, memory), look(tracker, memory)]


def blob_in(folder: str, content: bytes) -> dict:
    name = hashlib.sha256(content).hexdigest()
    with open(os.path.join(folder, name), 'wb') as file:
        file.write(content)
    HELPER.blobs = folder
    return {'hash': name, 'bytes': len(content), 'mac': blobs.sign(name)}


def file_on_disk() -> IO[bytes]:
    """Beside this file, because the temporary directory may be in memory."""
    file = tempfile.NamedTemporaryFile(dir=os.path.dirname(__file__), buffering=0)
    file.write(os.urandom(2 * MB))
    return file


def mapped_weights(tracker: BufferTracker) -> list[bool]:
    """A private map of a user's file changes by its own writes, and by writes to the file."""
    with file_on_disk() as file:
        shared = mmap.mmap(file.fileno(), 2 * MB)
        shared[MB] ^= 1
        memory = mmap.mmap(file.fileno(), 2 * MB, flags=mmap.MAP_PRIVATE)
        seen = []
        for change in (
            lambda: None,
            lambda: shared.__setitem__(MB, shared[MB] ^ 1),
            lambda: os.pwrite(file.fileno(), os.urandom(16), MB // 2),
            lambda: memory.__setitem__(9000, memory[9000] ^ 1),
        ):
            change()
            time.sleep(2 * maps.SETTLED_NS / 1e9)
            seen += [look(tracker, memory), look(tracker, memory)]
    return seen


def many_maps(tracker: BufferTracker) -> int:
    """How many blobs can be held at once by a process that may open 64 files."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (64, limits[1]))
    try:
        with tempfile.TemporaryDirectory() as folder:
            held = [tracker.read_blob(blob_in(folder, b'%d' % at * 999)) for at in range(200)]
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    return sum(each[:] == b'%d' % at * 999 for at, each in enumerate(held))


def refusals() -> list[str]:
    """Which blobs are refused. The agent's mark saves the hash, but no other check."""
    found = []
    with tempfile.TemporaryDirectory() as folder:
        blob = blob_in(folder, bytes(MB))
        with open(os.path.join(folder, blob['hash']), 'r+b') as file:
            file.write(b'damage')
        for name, fields in (
            ('damaged', {}),
            ('checked', {'checked': True}),
            ('forged', {'checked': True, 'mac': '0' * 64}),
            ('short', {'checked': True, 'bytes': 2 * MB}),
        ):
            try:
                blobs.read_blob({**blob, **fields})
            except blobs.BlobRefused:
                found.append(name)
    return found


def blob_map(tracker):
    """A private map of a blob file: nobody else writes it, so it is watched."""
    with tempfile.TemporaryDirectory() as folder:
        memory = tracker.read_blob(blob_in(folder, os.urandom(MB)))
    seen = [look(tracker, memory), look(tracker, memory)]
    assert tracker.pages == 'hash' or tracker.known[(place(memory), MB)].tracked
    memory[123456] ^= 1
    seen += [look(tracker, memory), look(tracker, memory)]
    del memory
    assert maps.BLOB_MAPS == {}
    return seen


def written_between(tracker):
    """Written after it was hashed and before it is spooled: the file is what its name says."""
    array = bytearray(os.urandom(MB))
    view = memoryview(array)
    seen = []
    with tempfile.TemporaryDirectory() as folder:
        os.mkdir(os.path.join(folder, 'spool'))
        HELPER.directory = HELPER.blobs = folder
        for write in (False, True):
            array[9000] ^= 1
            told = fingerprint(tracker, place(array), MB, view)[1]
            if write:
                array[50000] ^= 1
            blob = tracker.write_blob(view, told)
            with open(os.path.join(folder, 'spool', blob['hash']), 'rb') as file:
                assert hashlib.sha256(file.read()).hexdigest() == blob['hash']
            seen.append(blob['hash'] != told)
        seen.append(look(tracker, array))
    return seen


def hot(tracker):
    """Written before each look, as weights are in training."""
    array = bytearray(os.urandom(MB))
    seen = []
    for at in range(8):
        array[8192 + at] ^= 1
        seen.append(look(tracker, array))
    return seen + [look(tracker, array), look(tracker, array)]


def together(tracker: BufferTracker) -> bool:
    """Whether buffers that are hashed on several threads each get their own hash."""
    buffers = [bytearray(os.urandom(size * MB)) for size in (1, 5, 2, 4)]
    views = {(place(each), len(each)): memoryview(each) for each in buffers}
    expected = {key: hashlib.sha256(view).hexdigest() for key, view in views.items()}
    digests = tracker.hashes(views)
    tracker.finish()
    # After `finish` nothing reads the buffers any more.
    for each in buffers:
        each[0] ^= 1
    return {key: hex_of(digest) for key, digest in digests.items()} == expected


def drawn(tracker, seed):
    """Random writes to random buffers of one heap: every answer must be right."""
    draw = random.Random(seed)
    memory = mapped(2 * MB)
    looks, wrong = {}, 0
    for _ in range(300):
        for _ in range(draw.randrange(3)):
            memory[draw.randrange(2 * MB)] = draw.randrange(256)
        start = draw.randrange(0, MB)
        if looks and draw.random() < 0.7:
            start, size = draw.choice(list(looks))
        else:
            size = draw.randrange(buffer_tracker.TRACKED_BYTES, MB)
        view = memoryview(memory)[start:start + size]
        content_hash = hashlib.sha256(view).hexdigest()
        answer = fingerprint(tracker, place(memory) + start, size, view)
        if answer != (looks.get((start, size)) != content_hash, content_hash):
            wrong += 1
        looks[(start, size)] = content_hash
        view.release()
    return wrong


def unchanged_reads(tracker):
    """How often unchanged memory, a mapped file and a loaded blob are hashed in three looks."""
    with file_on_disk() as file, tempfile.TemporaryDirectory() as folder:
        time.sleep(2 * maps.SETTLED_NS / 1e9)
        buffers = [bytearray(MB), mmap.mmap(file.fileno(), 2 * MB, flags=mmap.MAP_PRIVATE)]
        for buffer in buffers:
            look(tracker, buffer)
        buffers.append(tracker.read_blob(blob_in(folder, bytes(MB))))
        with mock.patch.object(hashlib, 'sha256', wraps=hashlib.sha256) as sha256:
            for buffer in buffers * 3:
                fingerprint(tracker, place(buffer), len(buffer), memoryview(buffer))
    return sha256.call_count


def cancelled(tracker: BufferTracker) -> list[bool]:
    """Whether a buffer that a cancelled capture never read is watched, and then found changed."""
    memory = mmap.mmap(-1, 3 * MB, flags=mmap.MAP_PRIVATE)
    where = place(memory), len(memory)
    with BUDGET:
        tracker.hashes({where: memoryview(memory)})
        BUDGET.is_over = True
        tracker.finish()
    seen = [tracker.entry(*where).tracked]
    for value in (1, 1, 2):
        memory[MB] = value
        seen.append(fingerprint(tracker, *where, memoryview(memory))[0])
    return seen


def gives_way() -> list[bool]:
    """Whether a capture with copies of 100 MB ends, as it and then a neighbour take memory."""
    seen = []
    with BUDGET, mock.patch.object(budget, 'WATCH_SECONDS', 0):
        BUDGET.begin(budget.Limit(1, is_awaited=lambda: False))
        BUDGET.hold_copies(100 * MB)
        for room, own in ((500, 100), (300, 300), (200, 300)):
            with mock.patch.multiple(budget, host_room=mock.Mock(return_value=room * MB),
                                     private_bytes=mock.Mock(return_value=own * MB)), \
                    contextlib.suppress(budget.PutOff):
                BUDGET.check()
            seen.append(BUDGET.is_over)
    return seen


if __name__ == '__main__':
    seed = int(sys.argv[2])
    if sys.argv[1] != 'pages':
        def refused(self):
            raise pages.NoPages('left out on purpose')

        pages.Pages.__init__ = refused
    tracker = BufferTracker()
    found = {'pages': tracker.pages, 'reason': getattr(tracker, 'reason', '')}
    for case in (plain, same_bytes_written, read_into, forked, mapped_again,
                 freed_and_given_anew, neighbours, shared, blob_map, mapped_weights,
                 written_between, hot, cancelled):
        found[case.__name__] = ''.join('c' if seen else '.' for seen in case(tracker))
    found['manyMaps'] = many_maps(tracker)
    found['refusals'] = refusals()
    found['givesWay'] = gives_way()
    found['together'] = together(tracker)
    found['drawn'] = drawn(tracker, seed)
    found['unchangedReads'] = unchanged_reads(tracker)
    print(json.dumps(found))
