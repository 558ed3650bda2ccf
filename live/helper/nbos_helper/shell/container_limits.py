"""Names the setting when a cell or a job runs into a limit of its container."""

from __future__ import annotations

import contextlib
import re
import shutil

from ..cgroups import cgroup_folders, numbers_in

# Linux does not count failed writes to /dev/shm, and the files of a dead worker are gone at once.
# That leaves the words of PyTorch and NCCL as the only trace.
SHM_ERROR = re.compile(
    r'(insufficient|out of|allocate|creating) shared memory|write to file </torch_|Bus error')
FULL_SHARE = 0.95
SHM_NOTE = ('shared memory (/dev/shm, %d MB) has probably run out. Use fewer workers or smaller '
            'batches, or ask the administrator to raise --shm-mb.')
PIDS_NOTE = ('the limit of %s processes and threads was reached. Use fewer, or ask the '
             'administrator to raise --pids.')


class ContainerLimits:
    def __init__(self) -> None:
        self.cgroups = [each for each in cgroup_folders('pids') if (each / 'pids.events').exists()]
        self.refused_forks = 0

    def notes(self, error: str | None) -> list[str]:
        """`error` is the text of a failure, or None after a success."""
        notes = []
        with contextlib.suppress(OSError, LookupError):
            before, own = self.refused_forks, self.cgroups[0]
            self.refused_forks = numbers_in(own / 'pids.events')['max']
            if self.refused_forks > before:
                notes.append(PIDS_NOTE % (own / 'pids.max').read_text().strip())
        if error is not None:
            with contextlib.suppress(OSError):
                total, used, _ = shutil.disk_usage('/dev/shm')
                if used > total * FULL_SHARE or SHM_ERROR.search(error):
                    notes.append(SHM_NOTE % (total >> 20))
        return notes
