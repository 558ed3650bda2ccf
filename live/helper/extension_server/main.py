"""Starts a user's extension server: a stock Jupyter Server that the gateway sends requests to.

The directory of this file is private to the user, and holds the settings and all sockets.
"""

from __future__ import annotations

import importlib.util
import json
import os
import socket
import sys
from pathlib import Path

FOLDER = Path(__file__).parent
# The gateway connects to these names; see EXTENSION_SERVER_PSEUDO_PORTS.
HTTP_SOCKET = FOLDER / 'nbos-65536'
LINK_SOCKET = FOLDER / 'nbos-65537'


def main() -> None:
    if importlib.util.find_spec('jupyter_server') is None:
        sys.exit('The extensions are not installed where kernels run. The operator must also '
                 "install them on every GPU server, or into the kernels' image.")
    # Listen before the slow imports, so that the gateway need not try again and again.
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(LINK_SOCKET))
    listener.listen()
    settings = json.loads((FOLDER / 'settings.json').read_text(encoding='utf-8'))
    os.environ['JUPYTER_RUNTIME_DIR'] = str(FOLDER)
    os.environ['PATH'] += os.pathsep + os.path.dirname(sys.executable)
    sys.path.append(str(FOLDER))
    from nbos_server import serve

    serve(settings, HTTP_SOCKET, listener)


main()
