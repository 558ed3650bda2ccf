"""What one capture copies off the cards, and which units it leaves alone.

A card has no pages whose changes could be watched, so a unit on a card is read whenever it is
looked at. A capture therefore looks only at the units that it is told to.
"""

from __future__ import annotations

import contextlib
import errno
import mmap
import os
import re
import sys
import tempfile
from collections.abc import Callable
from typing import Any, NamedTuple

from ..budget import BUDGET, PutOff
from ..buffers.memory import untyped_storage
from ..cgroups import host_room
from ..kernel import HELPER
from ..room import Disk
from ..wire import Placeholder
from .cards import CARDS, OTHER_LIBRARIES
from .overlaps import ranges_of_array
from .saved_storages import SavedStorages

# Device types of DLPack: CUDA, and its managed memory.
DLPACK_CUDA = (2, 13)
# Code of these packages may call CUDA, whatever its data is.
CALLS_CUDA = re.compile('|'.join([
    'torch', 'flax', 'keras', 'transformers', 'diffusers', 'lightning', 'accelerate', 'vllm',
    *OTHER_LIBRARIES,
]).encode())
# A pickle names its modules at its beginning.
SEARCHED_BYTES = 16 * 1024
# Stands for an object in a capture that is put off, and whose pickles nobody reads.
SKIPPED = Placeholder, ('', '')


class HostCopy(NamedTuple):
    """The content of a GPU storage in host memory."""

    storage: Any
    # Set if the storage is a map of an already saved blob.
    content_hash: str | None = None


class Copies:
    def __init__(self, wanted: set[str] | None = None, may_stage: bool = False,
                 staged: dict | None = None) -> None:
        """`wanted`: ids of the units on cards to look at, None for all. With `may_stage`, a capture
        that is put off still copies them into `staged`, from which a later one can take them."""
        self.wanted = wanted
        self.may_stage = may_stage
        # place of a storage on a card -> its copy in host memory
        self.staged: dict[tuple, HostCopy] = staged or {}
        self.is_put_off = False
        # whether `staged` has all that the capture met
        self.is_complete = True
        self.error = ''
        # bytes of host memory that the copies may take at most, and have taken
        self.room: int | None = None
        self.held = 0
        # bytes of all copies, in memory and in files
        self.copied = 0

    def left_alone(self, registry: Any, names: dict) -> set[str]:
        """Ids of units that this capture must not look at, unless a name of theirs was rebound."""
        return {
            record.id for record in registry.index.notable.values()
            if record.cards and self.wanted is not None and record.id not in self.wanted
            and all(kind == 'c' or (key in names and id(names[key]) == registry.bound.get(key))
                    for kind, key in record.roots)
        }

    def meet(self, nbytes: int) -> None:
        self.is_put_off |= CARDS.is_parked
        if self.is_put_off:
            # The copies must be complete before the lease ends.
            BUDGET.lift()
        BUDGET.spend_on_copies(nbytes)

    def of_storage(self, torch: Any, key: tuple, tensor: Any) -> HostCopy | None:
        """The storage of a tensor in host memory; None in a capture that is put off."""
        if key in self.staged:
            return self.staged[key]
        storage = untyped_storage(tensor)
        with CARDS.lock:
            self.meet(storage.nbytes())
            if not self.is_put_off or (self.may_stage and not CARDS.is_parked):
                try:
                    flat = torch.empty(0, dtype=torch.uint8, device=tensor.device)
                    flat.set_(storage, 0, (storage.nbytes(),), (1,))
                    self.staged[key] = self.host_copy(torch, key, flat)
                    return self.staged[key]
                except PutOff:
                    raise
                except Exception as error:
                    # A placeholder must not take the place of the good copy that was saved before.
                    self.is_put_off, self.error = True, f'{type(error).__name__}: {error}'[:200]
        self.is_complete = False
        return None

    def host_copy(self, torch: Any, key: tuple, flat: Any) -> HostCopy:
        if saved := SavedStorages.equal_file(torch, key, flat):
            content, content_hash = saved
            mapped = torch.frombuffer(content, dtype=torch.uint8)
            return HostCopy(untyped_storage(mapped), content_hash)
        return HostCopy(untyped_storage(self.buffer(torch, len(flat)).copy_(flat)))

    def buffer(self, torch: Any, nbytes: int) -> Any:
        """Host memory for a copy. What exceeds the kernel's allowance lies in a temporary file.

        Without disk space the allowance is ignored: a process that has no copies cannot be parked.
        """
        if self.room is None:
            self.room = host_room() // 2
        self.copied += nbytes
        if nbytes >= mmap.PAGESIZE and self.held + nbytes > min(HELPER.copy_bytes, self.room):
            fits = self.held + nbytes <= self.room
            # Saving the copies needs disk space too. If this copy fits in memory, use a temporary
            # file only when the disk has room for both.
            spare_bytes = self.copied if fits else 0
            with contextlib.suppress(OSError):
                return torch.frombuffer(temporary_map(nbytes, spare_bytes), dtype=torch.uint8)
            if not fits:
                raise OSError('neither memory nor disk has room for a copy')
        self.held += nbytes
        BUDGET.hold_copies(nbytes)
        return torch.empty(nbytes, dtype=torch.uint8, device='cpu')

    def by_library(self, pickler: Any, card: int, nbytes: int) -> bool:
        """Notes an object that its own library copies off a card; whether it may do so now."""
        pickler.findings.cards = max(pickler.findings.cards, card + 1)
        pickler.findings.needs_gpu = True
        self.meet(nbytes)
        self.is_complete = False
        return not self.is_put_off


def temporary_map(nbytes: int, spare_bytes: int) -> mmap.mmap:
    """Raises OSError unless the disk has room for the map and for `spare_bytes` more."""
    disk = Disk()
    if disk.free < disk.free_needed_for(nbytes + spare_bytes):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    with tempfile.TemporaryFile(dir=os.path.join(HELPER.directory, 'spool')) as file:
        # A full disk must raise here: a write to the map would end the process.
        os.posix_fallocate(file.fileno(), 0, nbytes)
        return mmap.mmap(file.fileno(), nbytes)


def watching_cards(cls: type, handler: Callable | None) -> Callable | None:
    """The handler of a type, which also notes objects on a card where the type can have any."""
    if not CARDS.has_started or not may_be_on_card(cls):
        return handler

    def watching(pickler: Any, obj: Any) -> Any:
        card = card_of(obj)
        if card is not None:
            nbytes = getattr(obj, 'nbytes', 0)
            nbytes = nbytes if type(nbytes) is int else 0
            if not pickler.run.copies.by_library(pickler, card, nbytes):
                return SKIPPED
            pickler.findings.gpu_ranges += ranges_of_array(obj)
            if card > 0 and package_of(cls) != 'torch':
                pickler.findings.remarks.append(
                    f'values on GPU {card}, which a new process would put on its first GPU')
        return NotImplemented if handler is None else handler(pickler, obj)

    return watching


def package_of(cls: type) -> str:
    return str(cls.__module__).partition('.')[0]


def may_be_on_card(cls: type) -> bool:
    packages = set(map(package_of, cls.__mro__))
    if 'torch' in packages:
        # Tensors have a handler of their own.
        return cls.__name__ in ('Generator', 'UntypedStorage', 'TypedStorage')
    if 'numpy' in packages or issubclass(cls, type):
        return False
    is_array = any(hasattr(cls, name) for name in ('__cuda_array_interface__', '__dlpack_device__'))
    return is_array or not packages.isdisjoint(OTHER_LIBRARIES - {'jax', 'numba'})


def card_of(obj: Any) -> int | None:
    """The number of the card that holds an object, None for host memory. In doubt it is card 0."""
    try:
        if package_of(type(obj)) == 'torch':
            return (obj.device.index or 0) if obj.device.type == 'cuda' else None
        kind, number = obj.__dlpack_device__()
        return int(number) if kind in DLPACK_CUDA else None
    except Exception:
        return 0


def calls_cuda(pickled: bytes) -> bool:
    """Whether a pickle names a package that may call CUDA."""
    if 'torch' not in sys.modules and OTHER_LIBRARIES.isdisjoint(sys.modules):
        return False
    return CALLS_CUDA.search(pickled, 0, SEARCHED_BYTES) is not None
