"""page_out.py PID...: moves the private memory of an idle kernel's processes to swap.

The agent runs this beside the kernel, and may kill it at any moment. The processes notice nothing,
except that their next use of a page is slower. Needs Linux 5.10 and CAP_SYS_NICE.
"""

import ctypes
import errno
import glob
import os
import re
import sys
import time

# The same on x86-64 and ARM.
SYS_PIDFD_OPEN = 434
SYS_PROCESS_MADVISE = 440
MADV_PAGEOUT = 21
# A process cannot change its mappings during a call, so each call is kept short.
CHUNK_BYTES = 2 ** 28
# Processes that want a CPU in most samples would read their pages back at once.
SAMPLES = 10
SAMPLE_SECONDS = 0.1
# Private mappings without a file. The helper tells shared memory by its pages that are present.
ANONYMOUS = re.compile(r'^(\w+)-(\w+) ...p \w+ \S+ 0 .*\n(?:.*\n)*?Rss: +(\d+)', re.MULTILINE)

libc = ctypes.CDLL(None, use_errno=True)


def syscall(*arguments):
    result = libc.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def read(path):
    """A file of /proc, or '' if the process has ended."""
    try:
        with open(path, errors='replace') as file:
            return file.read()
    except (FileNotFoundError, ProcessLookupError):
        return ''


def wants_cpu(pids):
    time.sleep(SAMPLE_SECONDS)
    threads = (path for pid in pids for path in glob.glob(f'/proc/{pid}/task/*/stat'))
    return any(read(path).rpartition(')')[2].startswith(' R') for path in threads)


def page_out(pid):
    process = syscall(SYS_PIDFD_OPEN, pid, 0)
    for first, last, resident_kb in ANONYMOUS.findall(read(f'/proc/{pid}/smaps')):
        if resident_kb == '0':
            continue
        end = int(last, 16)
        for start in range(int(first, 16), end, CHUNK_BYTES):
            vector = (ctypes.c_size_t * 2)(start, min(CHUNK_BYTES, end - start))
            try:
                syscall(SYS_PROCESS_MADVISE, process, ctypes.addressof(vector), 1, MADV_PAGEOUT, 0)
            except OSError as error:
                # The mapping is locked in RAM, or has just been removed.
                if error.errno not in (errno.EINVAL, errno.ENOMEM):
                    raise
    os.close(process)


def main(pids):
    if sum(wants_cpu(pids) for _ in range(SAMPLES)) > SAMPLES / 2:
        sys.exit('its threads or child processes are at work')
    for pid in pids:
        try:
            page_out(pid)
        except ProcessLookupError:
            pass
        except OSError as error:
            sys.exit(f'process_madvise, which needs Linux 5.10 and root: {error.strerror}')


main([int(word) for word in sys.argv[1:]])
