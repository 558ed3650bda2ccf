"""Joins stdin and stdout to a TCP port that one of a kernel's processes listens on.

The agent runs this file alone, with the kernel's user and namespaces. Arguments: the port, then
the ids of the kernel's processes, or none in a container. The first line of output is empty once
the connection stands, and otherwise says why there is none.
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

LISTEN = '0A'
CHUNK_BYTES = 2**18
CONNECT_SECONDS = 5
# How long the server may go on sending after the client has closed its side.
LINGER_SECONDS = 60
LOOPBACK = {'0.0.0.0': '127.0.0.1', '::': '::1'}


def open_files(pids: list[str]) -> set[str]:
    found: set[str] = set()
    for pid in pids or ['[0-9]*']:
        for path in glob.glob(f'/proc/{pid}/fd/*'):
            with contextlib.suppress(OSError):
                found.add(os.readlink(path))
    return found


def listening_address(port: int, files: set[str]) -> str | None:
    for table, family in (('tcp', socket.AF_INET), ('tcp6', socket.AF_INET6)):
        with contextlib.suppress(FileNotFoundError), open(f'/proc/net/{table}') as rows:
            for fields in map(str.split, rows):
                if fields[3] != LISTEN or f'socket:[{fields[9]}]' not in files:
                    continue
                digits, number = fields[1].split(':')
                if int(number, 16) == port:
                    # Linux prints an address as 32-bit words in the machine's byte order.
                    words = [int(digits[at : at + 8], 16) for at in range(0, len(digits), 8)]
                    address = socket.inet_ntop(family, struct.pack(f'={len(words)}I', *words))
                    return LOOPBACK.get(address, address)
    return None


def upload(server: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := os.read(0, CHUNK_BYTES):
            server.sendall(data)
        server.shutdown(socket.SHUT_WR)
    signal.alarm(LINGER_SECONDS)


def main(port: int, pids: list[str]) -> None:
    address = listening_address(port, open_files(pids))
    if address is None:
        print('no process of this kernel listens on it')
        return
    try:
        server = socket.create_connection((address, port), CONNECT_SECONDS)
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
