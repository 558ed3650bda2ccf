"""Joins stdin and stdout to a TCP port that one of a kernel's processes listens on.

The agent runs this file alone, with the kernel's user and namespaces. Arguments: the port, then
the ids of the kernel's processes, or none in a container. The first line of output is empty once
the connection stands, and otherwise says why there is none. For port 0, a JSON list of the
listening ports and their programs follows. A number above the highest port stands for the Unix
socket `nbos-NUMBER` of an extension server.
"""

from __future__ import annotations

import contextlib
import glob
import os
import signal
import socket
import struct
import sys
import threading
from collections.abc import Iterator

LISTEN = '0A'
CHUNK_BYTES = 2**18
CONNECT_SECONDS = 5
MAX_LISTED = 100
MAX_PORT = 65535
# How long the server may go on sending after the client has closed its side.
LINGER_SECONDS = 60
LOOPBACK = {'0.0.0.0': '127.0.0.1', '::': '::1'}


def open_files(pids: list[str]) -> dict[str, str]:
    """The id of a process for each open file."""
    found: dict[str, str] = {}
    for pid in pids or ['[0-9]*']:
        for path in glob.glob(f'/proc/{pid}/fd/*'):
            with contextlib.suppress(OSError):
                found[os.readlink(path)] = path.split('/')[2]
    return found


def listeners(files: dict[str, str]) -> Iterator[tuple[int, str, str]]:
    """The port, address and process id of each listening socket among `files`."""
    for table, family in (('tcp', socket.AF_INET), ('tcp6', socket.AF_INET6)):
        with contextlib.suppress(FileNotFoundError), open(f'/proc/net/{table}') as rows:
            for fields in map(str.split, rows):
                if fields[3] != LISTEN or f'socket:[{fields[9]}]' not in files:
                    continue
                digits, number = fields[1].split(':')
                # Linux prints an address as 32-bit words in the machine's byte order.
                words = [int(digits[at : at + 8], 16) for at in range(0, len(digits), 8)]
                address = socket.inet_ntop(family, struct.pack(f'={len(words)}I', *words))
                pid = files[f'socket:[{fields[9]}]']
                yield int(number, 16), address, pid


def unix_socket_path(files: dict[str, str], number: int) -> str | None:
    with open('/proc/net/unix', errors='replace') as rows:
        for fields in map(str.split, rows):
            if fields[-1].endswith(f'/nbos-{number}') and f'socket:[{fields[6]}]' in files:
                return fields[-1]
    return None


def connect(files: dict[str, str], port: int) -> socket.socket:
    if port > MAX_PORT and (path := unix_socket_path(files, port)):
        server = socket.socket(socket.AF_UNIX)
        server.connect(path)
        return server
    for number, address, _ in listeners(files):
        if number == port:
            return socket.create_connection((LOOPBACK.get(address, address), port), CONNECT_SECONDS)
    raise OSError('no process of this kernel listens on it')


def program_of(pid: str) -> str:
    """The name of a program, or of the script or module that a Python runs."""
    with contextlib.suppress(OSError), open(f'/proc/{pid}/cmdline', errors='replace') as file:
        for word in file.read().split('\0'):
            name = os.path.basename(word)
            if word == '-c' or name.startswith('ipykernel'):
                break
            if name and not name.startswith(('python', '-')):
                return name[:32]
    return 'python'


def is_loopback(address: str) -> bool:
    return address == '::1' or address.startswith(('127.', '::ffff:127.'))


def upload(server: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := os.read(0, CHUNK_BYTES):
            server.sendall(data)
        server.shutdown(socket.SHUT_WR)
    signal.alarm(LINGER_SECONDS)


def main(port: int, pids: list[str]) -> None:
    files = open_files(pids)
    if port == 0:
        import json

        found = list(listeners(files))
        exposed = {number for number, address, _ in found if not is_loopback(address)}
        programs: dict[int, str] = {}
        for number, _, pid in found:
            reach = 'container' if not pids else 'network' if number in exposed else 'host'
            # Gateways of 0.5.0 accept only pairs, so the reach is part of the program's label.
            programs[number] = f'{program_of(pid)} [{reach}]'
        print('\n' + json.dumps(sorted(programs.items())[:MAX_LISTED]))
        return
    try:
        server = connect(files, port)
    except OSError as error:
        print(error)
        return
    server.settimeout(None)
    print(flush=True)
    threading.Thread(target=upload, args=(server,), daemon=True).start()
    with contextlib.suppress(OSError):
        while data := server.recv(CHUNK_BYTES):
            sys.stdout.buffer.write(data)
            sys.stdout.buffer.flush()


if __name__ == '__main__':
    main(int(sys.argv[1]), sys.argv[2:])
