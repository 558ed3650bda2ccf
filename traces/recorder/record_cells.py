# NotebookOS's recorder of cells, for IPython's start-up folder on an ordinary Jupyter server.
#
# It logs each cell's times, GPU use and GPU memory to ~/.nbos-cells, and no code, output or name.
# Users and kernels get random ids. `nbos plan --trace` reads the logs. Delete this file to stop.


def _nbos_record_cells() -> None:
    import atexit
    import json
    import os
    import subprocess
    import sys
    import threading
    import time
    from pathlib import Path

    from IPython.core.getipython import get_ipython

    SAMPLE_S = 5
    # A killed kernel loses at most this much of its record.
    HEARTBEAT_S = 300
    # A longer cell may use a GPU without allocating, as when it replays a CUDA graph.
    SHORT_CELL_S = 10
    # A CUDA context without tensors takes less than this.
    CONTEXT_BYTES = 1 << 30
    MOST_BYTES = 100_000_000
    QUERY = ["--query-compute-apps=pid,gpu_uuid,used_memory", "--format=csv,noheader,nounits"]

    def torch_statistics(name: str) -> "list[int]":
        """One value for each GPU. Never imports PyTorch or starts CUDA."""
        try:
            cuda = sys.modules["torch"].cuda
            gpus = cuda.device_count() if cuda.is_initialized() else 0
            return [cuda.memory_stats(gpu).get(name, 0) for gpu in range(gpus)]
        except (KeyError, AttributeError, RuntimeError):
            return []

    def belongs_to_kernel(pid: int) -> bool:
        try:
            while pid > 1 and pid != os.getpid():
                pid = int(Path(f"/proc/{pid}/stat").read_bytes().rsplit(b")", 1)[1].split()[1])
        except OSError:
            return False
        return pid == os.getpid()

    def gpus_in_use(listed: "dict[bytes, int | None]") -> "dict[bytes, int]":
        """Of the GPUs on which the driver lists one process, those that the process works on.

        Libraries leave empty contexts on other GPUs, and some drivers list a process on every GPU
        with 0 MiB. A size is None where the driver cannot measure it.
        """
        sizes = {gpu: size or 0 for gpu, size in listed.items() if size != 0}
        fullest = max(sizes, key=sizes.__getitem__, default=None)
        return {gpu: size for gpu, size in sizes.items() if gpu == fullest or size > CONTEXT_BYTES}

    def driver_memory() -> "tuple[list[int], bool]":
        """The bytes on each GPU of the kernel and its children, and whether a child has any."""
        try:
            answer = subprocess.run(["nvidia-smi", *QUERY], capture_output=True, timeout=SAMPLE_S)
        except (OSError, subprocess.TimeoutExpired):
            return [], False
        processes: dict[int, dict[bytes, int | None]] = {}
        for row in (line.split(b", ") for line in answer.stdout.splitlines()):
            if len(row) == 3 and row[0].isdigit() and belongs_to_kernel(int(row[0])):
                size = int(row[2]) << 20 if row[2].isdigit() else None
                processes.setdefault(int(row[0]), {})[row[1]] = size
        sizes: dict[bytes, int] = {}
        has_child = False
        for pid, listed in processes.items():
            for gpu, size in gpus_in_use(listed).items():
                sizes[gpu] = sizes.get(gpu, 0) + size
                has_child = has_child or pid != os.getpid()
        return list(sizes.values()), has_child

    class Cell:
        def __init__(self, number: int) -> None:
            self.number, self.start, self.end = number, time.time(), 0.0
            self.allocations = sum(torch_statistics("allocation.all.allocated"))
            self.gpus = self.bytes = 0
            self.is_used = self.is_idle = False

        def holds(self, sizes: "list[int]", is_used: bool) -> None:
            self.gpus, self.bytes = max(self.gpus, len(sizes)), max([self.bytes, *sizes])
            self.is_used = self.is_used or is_used

        def ask_torch(self) -> None:
            """Unlike the driver, PyTorch knows of short cells, and answers in a container too."""
            sizes = [size for size in torch_statistics("reserved_bytes.all.current") if size]
            self.holds(sizes, sum(torch_statistics("allocation.all.allocated")) != self.allocations)
            has_others = any(name in sys.modules for name in ("tensorflow", "jax", "cupy"))
            self.is_idle = (
                bool(sizes) and not has_others and time.time() - self.start < SHORT_CELL_S
            )

        def row(self) -> dict:
            may_use = self.gpus > 0 and not self.is_idle
            return {
                "cell": self.number,
                "start": round(self.start, 3),
                "end": round(max(self.start, self.end or time.time()), 3),
                "gpu_use": "yes" if self.is_used else "maybe" if may_use else "no",
                "gpus": max(self.gpus, int(self.is_used)),
                "gpu_mb": round(self.bytes / 1e6),
            }

    class Recorder:
        def __init__(self) -> None:
            # Cell 0 stands for the time in which the kernel is open.
            self.life = self.latest = Cell(0)
            self.unwritten: list[Cell] = []
            self.depth, self.is_over = 0, False
            self.wake = threading.Event()
            self.writer = threading.Thread(target=self.write, daemon=True)

        def begin(self, _info: object) -> None:
            # Magics such as %%capture run a cell inside a cell.
            self.depth += 1
            if self.depth > 1 or self.is_over:
                return
            self.latest = Cell(self.latest.number + 1)
            self.unwritten.append(self.latest)
            if self.latest.number == 1:
                self.writer.start()
                atexit.register(self.close)

        def finish(self, _result: object) -> None:
            # IPython announces only the end of an empty cell.
            self.depth = max(0, self.depth - 1)
            if self.depth == 0 and self.latest is not self.life and not self.latest.end:
                self.latest.ask_torch()
                self.latest.end = time.time()
                self.wake.set()

        def close(self) -> None:
            self.is_over = True
            self.wake.set()
            self.writer.join(SAMPLE_S)

        def due_cells(self, is_heartbeat: bool) -> "list[Cell]":
            """Samples the GPUs, and returns the cells that have ended or need a heartbeat."""
            cells = list(self.unwritten)
            ended = [cell for cell in cells if cell.end]
            sizes, has_child = driver_memory() if cells else ([], False)
            for cell in cells:
                cell.holds(sizes, has_child and not cell.end)
                if cell in ended:
                    self.unwritten.remove(cell)
                elif is_heartbeat:
                    cell.ask_torch()
            return [self.life, *cells] if is_heartbeat else ended

        def write(self) -> None:
            try:
                self.write_to(Path(os.path.expanduser("~/.nbos-cells")))
            except OSError as error:
                self.is_over = True
                print(f"The recorder of cells has stopped: {error}", file=sys.stderr)

        def write_to(self, folder: Path) -> None:
            folder.mkdir(mode=0o700, exist_ok=True)
            user, kernel = folder / "user", os.urandom(8).hex()
            # Of kernels that start at once, the first to append gives the user an id.
            with user.open("a") as file:
                file.write("" if file.tell() else kernel)
            ids = {"nbos_cells": 1, "user": user.read_text()[: len(kernel)], "kernel": kernel}
            size = sum(path.stat().st_size for path in folder.iterdir())
            beat_at, is_last = 0.0, False
            while not is_last:
                self.wake.wait(SAMPLE_S)
                self.wake.clear()
                if size > MOST_BYTES:
                    raise OSError(f"{folder} has over {MOST_BYTES:,} bytes. Collect its logs.")
                is_last = self.is_over
                is_heartbeat = is_last or time.monotonic() >= beat_at
                if is_heartbeat:
                    beat_at = time.monotonic() + HEARTBEAT_S
                for cell in self.due_cells(is_heartbeat):
                    with (folder / f"{kernel}.jsonl").open("a") as file:
                        size += file.write(json.dumps({**ids, **cell.row()}) + "\n")

    shell, recorder = get_ipython(), Recorder()
    shell.events.register("pre_run_cell", recorder.begin)
    shell.events.register("post_run_cell", recorder.finish)


# IPython runs this file in the user's namespace. With globals of its own, the recorder outlives
# %reset and variables that are called `sum` or `max`. NotebookOS kernels unhook it by this name.
exec(_nbos_record_cells.__code__, {"__name__": "nbos_record_cells"})
del _nbos_record_cells
