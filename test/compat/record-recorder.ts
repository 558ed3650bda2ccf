// Has a release's recorder log an IPython session, for traces/small-sites.test.ts.
// Usage: node dist/test/compat/record-recorder.js BUILT_CHECKOUT COMMIT
import { execFileSync } from 'node:child_process';
import { cpSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../support/skip.ts';
import { scratchFolder } from '../traces/scratch.ts';

/** The recorder reads only these statistics of PyTorch, so a stand-in spares us a GPU. */
const SESSION = `
import sys, types
from IPython.core.interactiveshell import InteractiveShell
stats = {}
cuda = types.SimpleNamespace(
    is_initialized=lambda: True, device_count=lambda: 1, memory_stats=lambda gpu: stats)
sys.modules['torch'] = types.SimpleNamespace(cuda=cuda)
shell = InteractiveShell.instance(user_ns={'stats': stats})
shell.ex(sys.stdin.read())
shell.run_cell('import sys, time')
shell.run_cell("""time.sleep(2)
stats.update({'allocation.all.allocated': 1, 'reserved_bytes.all.current': 500_000_000})""")
shell.run_cell("sys.modules['jax'] = sys; time.sleep(1)")
`;

const [checkout = '', commit = ''] = process.argv.slice(2);
if (commit === '') throw new Error('usage: record-recorder.js BUILT_CHECKOUT COMMIT');
const manifest = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8'));
const program = join(checkout, manifest.bin.nbos);
const recorder = execFileSync(process.execPath, [program, 'trace', 'recorder']);
const HOME = scratchFolder();
execFileSync('/usr/bin/python3', ['-c', SESSION], { env: { HOME }, input: recorder });
const logs = join(HOME, '.nbos-cells');
const log = readdirSync(logs).find((name) => name.endsWith('.jsonl'))!;
cpSync(join(logs, log), join(PROJECT_ROOT, 'test/data/releases', commit, 'recorder/cells.jsonl'));
