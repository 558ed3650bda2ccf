"""Makes Linux's OOM killer choose the job that is furthest above its memory request.

Linux kills the process with the highest sum of its share of the memory and its `oom_score_adj`,
both in thousandths. Subtracting the request ranks even a job that grows between two samples.
"""

from __future__ import annotations

import contextlib
import re
import threading
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path

# The adjustment of a notebook's kernel, which requests nothing.
KERNEL_SCORE = 500
SAMPLE_S = 1
# Sampling many large processes is slow, and may take only this share of the time.
SAMPLING_SHARE = 0.01
# The share for a job that runs a user's Jupyter extensions. It is smaller, because every user with
# an open JupyterLab has such a job.
SERVER_SAMPLING_SHARE = 0.001
# A command that fails this many samples after an OOM kill may have lost a worker to it.
RECENT_SAMPLES = 10
KILLED = 137


def number_in(path: str, name: str) -> int | None:
    with contextlib.suppress(OSError):
        found = re.search(rf'^{name}\s+(\d+)', Path(path).read_text(errors='replace'), re.MULTILINE)
        return int(found[1]) if found else None
    return None


def oom_kills() -> int:
    """The OOM kills in this process's cgroup or, if that has no counter, on the whole host."""
    paths = []
    with contextlib.suppress(OSError):
        listed = Path('/proc/self/cgroup').read_text()
        for name, own in re.findall(r'^\d+:(memory|):(.*)$', listed, re.MULTILINE):
            file = 'memory.oom_control' if name else 'memory.events'
            paths.append(f'/sys/fs/cgroup/{name}{own}/{file}')
    counts = (number_in(path, 'oom_kill') for path in (*paths, '/proc/vmstat'))
    return next((count for count in counts if count is not None), 0)


def is_ranked_by_agent() -> bool:
    """Where each user has a cgroup, the agent ranks processes by their user's total memory."""
    with contextlib.suppress(OSError):
        return '/nbos-user-' in Path('/proc/self/cgroup').read_text()
    return False


def megabytes_by_process() -> dict[int, float]:
    """Forked workers share pages, which only the slower proportional figure counts once."""
    import psutil

    pids = [each.pid for each in psutil.Process().children(recursive=True)]
    file, name = ('smaps_rollup', 'Pss:') if len(pids) > 1 else ('status', 'VmRSS:')
    return {pid: (number_in(f'/proc/{pid}/{file}', name) or 0) / 1024 for pid in pids}


class MemoryWatch:
    def __init__(self, request_mb: int, host_mb: int) -> None:
        self.request_mb = request_mb
        self.host_mb = host_mb
        self.peak_mb = 0.0
        self.ranks = not is_ranked_by_agent()
        self.kills = deque([oom_kills()], RECENT_SAMPLES)
        # The command inherits this score.
        self.rank('self', 0)

    def rank(self, pid: int | str, others_mb: float) -> None:
        if not self.ranks:
            return
        score = KERNEL_SCORE + round(1000 * (others_mb - self.request_mb) / self.host_mb)
        with contextlib.suppress(OSError):
            Path(f'/proc/{pid}/oom_score_adj').write_text(str(min(1000, max(0, score))))

    def sample(self) -> None:
        """The job's largest process answers for the memory of the others too."""
        self.kills.append(oom_kills())
        used = megabytes_by_process()
        total, largest = sum(used.values()), max(used.values(), default=0)
        self.peak_mb = max(self.peak_mb, total)
        for pid, own in used.items():
            self.rank(pid, total - own if own == largest else 0)

    @contextlib.contextmanager
    def watching(self, is_server: bool) -> Iterator[None]:
        share = SERVER_SAMPLING_SHARE if is_server else SAMPLING_SHARE
        ended = threading.Event()

        def watch() -> None:
            took_s = 0.0
            while not ended.wait(max(SAMPLE_S, took_s / share)):
                began = time.thread_time()
                # Old versions of ipykernel come without psutil. Each process then ranks alone.
                with contextlib.suppress(ImportError):
                    self.sample()
                took_s = time.thread_time() - began

        # This kernel must outlive the command, to report its end.
        self.rank('self', -self.host_mb)
        watcher = threading.Thread(target=watch, daemon=True)
        watcher.start()
        try:
            yield
        finally:
            ended.set()
            watcher.join()

    def explain(self, code: int) -> str:
        """Tells the user if the command has failed for lack of memory; otherwise ''."""
        is_above = self.peak_mb > self.request_mb
        if oom_kills() == self.kills[0] or not (code == KILLED or (code and is_above)):
            return ''
        what = 'was killed' if code == KILLED else 'probably lost a process'
        if not self.ranks:
            return (f'it {what} for lack of memory: you had reached your limit, or were using the '
                    'most when the server ran out. Use less, or close other notebooks and jobs.')
        used = f', and used at least {self.peak_mb:.0f} MB' if is_above else ''
        return (f'it {what} because its host or container ran out of memory. It had requested '
                f'{self.request_mb} MB{used}. Use less, or request more with --memory.')
