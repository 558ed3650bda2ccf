"""The cards of this process: which it may see, whether CUDA has started, and what it keeps."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Sequence
from typing import Any

from ..naming import loaded
from .driver import FATAL_ERRORS, Driver, loaded_driver
from .forked import ask_fork
from .guard import GUARD
from .imports import GPU_IMPORTS
from .numbering import LEASED, MAPPED, VISIBLE, LeasedEnvironment, put
from .unleased import Unleased

# Every call of `torch.cuda.is_available()` reads this variable.
TORCH_CHECK = 'PYTORCH_NVML_BASED_CUDA_CHECK'
# Libraries beside PyTorch that keep memory on a card.
OTHER_LIBRARIES = frozenset('jax cupy cupyx cudf cuml rmm numba pycuda tensorflow'.split())


class Cards:
    """There is one, `CARDS`."""

    def __init__(self) -> None:
        # What CUDA calls the cards of the lease; empty between cells.
        self.lease: Sequence[int] = ()
        self.driver: Driver | None = None
        # CUDA has started with cards, and sees no others until the process ends.
        self.has_started = False
        # Code has run without a lease, and may have started CUDA without any card.
        self.is_doubtful = False
        self.is_parked = False
        # The fatal CUDA error of this process, '' for none.
        self.error = ''
        self.used_bytes = 0
        # The agent learns the memory of each process from the driver.
        self.is_metered = False
        # The GPUs visible to child processes between cells, once CUDA has started on a shared GPU.
        self.home: Sequence[int] = ()
        # The value of CUDA_VISIBLE_DEVICES by which a cell has chosen the CPU, or None.
        self.hidden_by: str | None = None
        # Held by the helper around its own CUDA calls, which would block in a parked process.
        self.lock = threading.RLock()
        # Lines for the user, shown under the next cell that ends.
        self.notes: list[str] = []

    def lend(self, devices: Sequence[int], spare: Sequence[int] = ()) -> None:
        """`spare` cards are visible too when CUDA starts, so that the process can move to them."""
        self.lease = devices
        shown = [*devices, *(() if self.has_started else spare)]
        # Numbers are those of nvidia-smi.
        os.environ['CUDA_DEVICE_ORDER'] = 'PCI_BUS_ID'
        put(os.environ, ','.join(map(str, devices)), LEASED)
        visible = ','.join(map(str, shown)) if self.hidden_by is None else self.hidden_by
        put(os.environ, visible, VISIBLE, MAPPED)

    def end_lease(self) -> None:
        self.lend(self.home if self.has_started and not self.is_parked else ())
        self.lease = ()

    def look(self, may_have_tried: bool) -> None:
        """Asks the driver, since PyTorch does not know that `backward()` has started CUDA."""
        if self.has_started:
            return
        self.driver = self.driver or loaded_driver()
        has_devices = self.driver is not None and self.driver.device_count() > 0
        self.has_started = has_devices or torch_cuda() is not None
        self.is_doubtful |= may_have_tried and self.driver is not None

    def finds_cards(self) -> bool:
        """Under a lease: False if a library has started without cards, and will find none."""
        if self.hidden_by is not None:
            return True
        if GPU_IMPORTS.misled():
            return False
        if self.has_started or not self.is_doubtful or self.driver is None:
            return True
        # Starting CUDA here would break trainers that fork, so a forked copy tries it.
        finds = ask_fork(self.try_start)
        if finds is None:
            finds = self.has_started = self.try_start()
        self.is_doubtful = not finds
        return finds

    def try_start(self) -> bool:
        if self.driver is None or not self.driver.start():
            return False
        count_devices = getattr(getattr(loaded('torch'), '_C', None), '_cuda_getDeviceCount', None)
        failed = getattr(loaded('jax._src.xla_bridge'), '_backend_errors', ())
        return 'cuda' not in failed and (count_devices is None or count_devices() > 0)

    def synchronize(self) -> None:
        """Waits for the cards, and notes their fatal error or the memory in use."""
        with self.lock:
            if not self.has_started or self.is_parked or self.driver is None:
                return
            code, on_cards = self.driver.synchronize()
            self.error = FATAL_ERRORS.get(code, self.error)
            own = self.own_bytes()
            self.used_bytes = on_cards if own is None else own

    def free_bytes(self) -> int:
        """The free memory that the driver reports for the fullest of this process's GPUs."""
        with self.lock:
            is_on_gpu = self.has_started and not self.is_parked and self.driver is not None
            return min(self.driver.memory(), default=(0, 0))[0] if is_on_gpu else 0

    def own_bytes(self) -> int | None:
        """The GPU memory that PyTorch has reserved, or None if the GPUs' total use must count."""
        cuda = torch_cuda()
        if not self.is_metered and (cuda is None or not OTHER_LIBRARIES.isdisjoint(sys.modules)):
            return None
        if cuda is None or not keeps_statistics(cuda):
            return 0 if self.is_metered else None
        return sum(map(cuda.memory_reserved, range(len(cuda.default_generators))))

    def take_notes(self) -> list[str]:
        notes, self.notes = dict.fromkeys(self.notes), []
        return list(notes)

    def state(self) -> str:
        """See `CudaFacts` in live/agent/kernel/kernel-gpu-operations.ts."""
        if self.error:
            return 'broken'
        if self.has_started:
            return 'on'
        return 'doubtful' if self.is_doubtful or GPU_IMPORTS.misled() else 'off'


CARDS = Cards()


def torch_cuda() -> Any:
    """`torch.cuda` once it is initialized, else None. A module `torch` may be the user's own."""
    cuda: Any = getattr(loaded('torch'), 'cuda', None)
    return cuda if hasattr(cuda, 'is_initialized') and cuda.is_initialized() else None


def keeps_statistics(cuda: Any) -> bool:
    """False after `change_current_allocator`, as for RAPIDS. Asking for them would then raise."""
    return getattr(cuda, 'get_allocator_backend', str)() != 'pluggable'


class Environment(LeasedEnvironment):
    """The kernel's `os.environ`, which also notices when an import looks for a GPU."""

    __module__ = 'os'

    def __getitem__(self, key: str) -> str:
        # Literals are interned. The keys of a loop that copies all variables are not.
        if (key is VISIBLE or key is TORCH_CHECK) and CARDS.hidden_by is None:
            if not CARDS.has_started:
                GUARD.stop()
                if not CARDS.lease:
                    Unleased.note_look()
            GPU_IMPORTS.note_look(bool(CARDS.lease))
        return super().__getitem__(key)

    def __setitem__(self, key: str, value: str) -> None:
        """A choice of the CPU holds for later cells, if it comes before CUDA has started."""
        # `os.environ.update(copy)` puts the empty value of a cell without GPUs back.
        is_put_back = key is not VISIBLE and sys._getframe(1).f_code.co_name == 'update'
        if key == VISIBLE and not (is_put_back and value == self.get(MAPPED)):
            CARDS.look(may_have_tried=False)
            hides = str(value).split(',')[0].strip() in ('', '-1') and not CARDS.has_started
            CARDS.hidden_by = value if hides else None
        super().__setitem__(key, value)

    def __delitem__(self, key: str) -> None:
        if key == VISIBLE:
            CARDS.hidden_by = None
        super().__delitem__(key)

    def warn(self, text: str) -> None:
        CARDS.notes.append(text)


def guard_environment() -> None:
    os.environ.__class__ = Environment
