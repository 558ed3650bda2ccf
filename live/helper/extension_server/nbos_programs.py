"""Watches the programs that jupyter-server-proxy launches, and keeps them from other users."""

from __future__ import annotations

import contextlib
import glob
import socket
import sys
import time
from typing import Any

# A program is busy if it uses this many ticks (1/100 s) of CPU time in a second.
BUSY_TICKS = 10
SHARED_PORTS = 'every user of this server could connect to its TCP port, and act as you'
REFUSED = ' (not available)'
NOT_LAUNCHED = ('{name} was not started, because ' + SHARED_PORTS + '. Ask the operator to give '
                'it a private socket: "unix_socket": True in its jupyter-server-proxy settings.\n')


def cpu_ticks_below(roots: set[int]) -> int:
    """The CPU time that these processes and their descendants have used."""
    children: dict[int, list[int]] = {}
    ticks: dict[int, int] = {}
    for path in glob.glob('/proc/[0-9]*/stat'):
        with contextlib.suppress(OSError, IndexError), open(path, 'rb') as file:
            pid, fields = int(path.split('/')[2]), file.read().rpartition(b')')[2].split()
            children.setdefault(int(fields[1]), []).append(pid)
            ticks[pid] = sum(map(int, fields[11:15]))
    members = list(roots)
    for pid in members:
        members += children.pop(pid, [])
    return sum(ticks.get(pid, 0) for pid in members)


class LaunchedPrograms:
    def __init__(self) -> None:
        # Whether other users can connect to this server's loopback ports. The gateway says so.
        self.shares_ports = True
        # The state that jupyter-server-proxy keeps for each program, by the program's name.
        self.states: dict[str, dict[str, Any]] = {}
        self.last_sample = (time.monotonic(), 0)

    def watch(self) -> None:
        """Call after the extensions are loaded."""
        sys.addaudithook(self.refuse_shared_port)
        handlers = sys.modules.get('jupyter_server_proxy.handlers')
        if handlers is None:
            return
        launching = handlers.SuperviseAndProxyHandler
        prepare = launching.prepare

        async def prepare_or_refuse(handler: Any, *args: Any, **kwargs: Any) -> None:
            if handler.command and self.shares_ports and not handler.requested_unix_socket:
                handler.set_status(403)
                handler.set_header('Content-Type', 'text/plain; charset=utf-8')
                await handler.finish(NOT_LAUNCHED.format(name=handler.name))
            else:
                self.states[handler.name] = handler.state
                await prepare(handler, *args, **kwargs)

        launching.prepare = prepare_or_refuse
        self.mark_refused_in_launcher(sys.modules['jupyter_server_proxy.api'].ServersInfoHandler)

    def mark_refused_in_launcher(self, listing: Any) -> None:
        """Such a program keeps its entry, because the entry's page says how to repair it."""
        initialize = listing.initialize

        def initialize_marked(handler: Any, server_processes: list[Any]) -> None:
            for program in server_processes:
                entry = program.launcher_entry
                entry.title = (entry.title or program.name).removesuffix(REFUSED)
                if program.command and self.shares_ports and not program.unix_socket:
                    entry.title += REFUSED
            initialize(handler, server_processes)

        listing.initialize = initialize_marked

    def refuse_shared_port(self, event: str, args: tuple[Any, ...]) -> None:
        """Stops extensions that listen inside this process, as Dask's does for a new cluster."""
        if event == 'socket.bind' and self.shares_ports and args[0].family in (
                socket.AF_INET, socket.AF_INET6):
            raise PermissionError(f'An extension may not listen here, because {SHARED_PORTS}')

    def sample(self) -> dict[str, Any]:
        """The names of the running programs, and whether they have computed since the last call."""
        pids = {name: state['proc'].pid for name, state in list(self.states.items())
                if getattr(state.get('proc'), 'running', False)}
        now, ticks = time.monotonic(), cpu_ticks_below(set(pids.values())) if pids else 0
        (then, earlier), self.last_sample = self.last_sample, (now, ticks)
        return {'names': sorted(pids), 'isBusy': ticks - earlier > BUSY_TICKS * (now - then)}
