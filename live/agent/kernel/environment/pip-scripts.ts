/** Contents of the files in a package environment; see package-environment.ts. */

/** Shell script installed as `pip` in the package environment, so that `!pip` acts like `%pip`. */
export const PIP_WRAPPER_SCRIPT = `#!/bin/sh
exec "\${0%/*}/python" -m pip "$@"
`;

/**
 * Shell script that runs the pip of $VIRTUAL_ENV. It is installed outside a user's own environment,
 * which NotebookOS must not write to.
 */
export const VENV_PIP_SCRIPT = `#!/bin/sh
exec "\${VIRTUAL_ENV:+$VIRTUAL_ENV/bin/}python" -m pip "$@"
`;

/** A .pth line. It runs at every interpreter start, so it imports the lock module only for pip. */
export const PIP_LOCK_PTH_LINE =
  'import sys; "pip" in "".join(getattr(sys, "orig_argv", ())[1:3]) and ' +
  '__import__("_nbos_packages")\n';

/**
 * Makes pip hold its environment's `.lock` until it exits. Two pips at once would mix their files,
 * and a kernel could import half a package, so kernels wait for the lock too.
 */
export const PIP_LOCK_MODULE = `"""One pip at a time in this environment, and no kernel that loads packages meanwhile."""

import fcntl
import os
import sys
import time

PATIENCE_S = 120
HELD = 'NBOS_PIP'


def is_pip(words):
    return words[1:3] == ['-m', 'pip'] or words[1].rpartition('/')[2].startswith('pip')


def hold():
    # Never closed: the end of the process lets go of it. Children of pip are part of it.
    lock = os.open(os.path.join(sys.prefix, '.lock'), os.O_RDWR | os.O_CREAT, 0o666)
    os.environ[HELD] = '1'
    late = time.monotonic() + PATIENCE_S
    while time.monotonic() < late:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        except OSError:
            time.sleep(0.05)


if HELD not in os.environ and is_pip(sys.orig_argv):
    try:
        hold()
    except OSError:
        pass
`;
