"""Shortest job first, as a program for `nbos step`.

python shortest_first.py nbos step --trace jobs.csv --hosts 2 --fixed
"""

import json
import subprocess
import sys

pipe = subprocess.PIPE
with subprocess.Popen(sys.argv[1:], stdin=pipe, stdout=pipe, text=True, bufsize=1) as step:
    assert step.stdin and step.stdout
    for line in map(json.loads, step.stdout):
        if line['type'] == 'done':
            print(json.dumps(line['summary']))
        elif line['type'] == 'place':
            print(json.dumps({'decide': ['next']}), file=step.stdin)
        else:
            waiting = [cell for cell in line['cells'] if cell['state'] == 'waiting']
            ranks = {cell['id']: cell['estimateMs'] for cell in waiting}
            print(json.dumps({'ranks': ranks}), file=step.stdin)
sys.exit(step.returncode)
