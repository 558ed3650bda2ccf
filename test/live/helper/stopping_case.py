"""Stops and continues a shell with a foreground job. The argument is live/helper."""

import importlib
import os
import signal
import subprocess
import sys
import time

sys.path.insert(0, sys.argv[1])
checkpointer = importlib.import_module('nbos_helper.gpu.checkpointer')

# On one CPU, a shell with idle priority acts on its signal later than its child does.
SHELL = """import os, subprocess
child = subprocess.Popen(['cat'])
os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
print(flush=True)
print('stopped' if os.WIFSTOPPED(os.waitpid(child.pid, os.WUNTRACED)[1]) else 'ended')"""
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
checkpointer.PARENTS_S = 120
with subprocess.Popen([sys.executable, '-S', '-c', SHELL], text=True,
                      stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
    shell.stdout.readline()
    while checkpointer.stat_of(shell.pid)[0] != b'S':
        time.sleep(0.01)
    checkpointer.send(checkpointer.stop_others([shell.pid], [])[::-1], signal.SIGCONT)
    print(shell.communicate()[0], end='')
