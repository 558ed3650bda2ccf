import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { cell, notebook } from '../live/protocol/notebook/notebooks.ts';
import { PROGRAM } from '../support/program.ts';
import { missingKernel, missingModule } from '../system/e2e/parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio } from './bench.ts';
import { cpuMs } from './process-tree.ts';

const FEW = 15;
const MANY = 200;
const FIGURE_BYTES = 30_000;
const LARGE_MB = 200;
/** Half of the 2.5 GB that the append took when it parsed the whole notebook. */
const MAX_APPEND_MB = 1_250;
/** The outputs are ready-made, so that pandas and Matplotlib do not hide the cost of writing them. */
const CELLS = {
  text: 'print("loss", 0.25)',
  tables: `display({'text/html': '<table>\\n' + '<tr><td>0.25</td></tr>\\n' * 200 + '</table>', 'text/plain': '0.25\\n' * 20}, raw=True)`,
  figures: `display({'image/png': __import__('os').urandom(${FIGURE_BYTES / 2}).hex(), 'text/plain': '<Figure>'}, raw=True)`,
};
/** Runs a command, and prints its CPU time in seconds and its peak memory in MB, with children. */
const MEASURE = `
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)`;
const NBCLIENT = `
import nbclient, nbformat, sys
nbformat.write(nbclient.execute(nbformat.read(sys.argv[1], 4)), sys.argv[1])`;
const SIGN = `
import nbformat.sign, sys
nbformat.sign.NotebookNotary().sign(nbformat.read(sys.argv[1], 4))`;

/**
 * The CPU time of `nbos exec --cells all`, with that of the server and its running kernel, for
 * cells that show text, tables or figures. Jupyter's signature is kept up to date meanwhile. The
 * peer is nbclient, with the start of its kernel. Also the peak memory of one `--append`.
 */
export async function run(): Promise<BenchResult[] | string> {
  const missing = missingKernel || missingModule('nbclient');
  if (missing) return missing;
  const folder = mkdtempSync(join(tmpdir(), 'nbos-exec-bench-'));
  const path = join(folder, 'a.ipynb');
  const flags = ['--hosts', '1', '--workspace', folder, ...NO_POOL, ...LONG_HOST_TIMEOUT];
  const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
  const server = (await system.start(['up', '--port', '0', ...flags])).pid!;
  const env = {
    ...process.env,
    NBOS_URL: system.url,
    NBOS_TOKEN: system.token,
    XDG_STATE_HOME: folder,
    JUPYTER_DATA_DIR: folder,
  };
  const measure = async (...words: string[]) => {
    const before = cpuMs(server);
    const { stdout } = await promisify(execFile)('python3', ['-c', MEASURE, ...words], { env });
    const [cpuS = 0, peakMb = 0] = stdout.split(' ').map(Number);
    return { cpuS, peakMb, serverS: (cpuMs(server) - before) / 1000 };
  };
  const exec = (...words: string[]) => measure(process.execPath, PROGRAM, 'exec', path, ...words);
  const write = (code: string, count: number): void => {
    const cells = Array.from({ length: count }, (_, at) => cell(`c${at}`, code));
    writeFileSync(path, JSON.stringify(notebook(cells), null, 1));
  };
  const results: BenchResult[] = [];
  try {
    write(CELLS.tables, 3);
    await measure('python3', '-c', SIGN, path);
    await exec('--cells', 'all');
    const ofFew = new Map<string, { value: number; peer: number }>();
    for (const count of [FEW, MANY]) {
      let textS = 0;
      for (const [kind, code] of Object.entries(CELLS)) {
        console.error(`${count} cells with ${kind}`);
        write(code, count);
        const { cpuS, serverS } = await exec('--cells', 'all');
        if (JSON.parse(readFileSync(path, 'utf8')).cells.at(-1).outputs.length === 0)
          throw new Error('the outputs were not written');
        write(code, count);
        const peer = (await measure('python3', '-c', NBCLIENT, path)).cpuS;
        const value = cpuS + serverS;
        const note = `the command takes ${cpuS.toFixed(2)} s; the peer is nbclient`;
        results.push({
          name: `${count} cells with ${kind}`,
          value,
          unit: 's',
          peer,
          less: true,
          note,
        });
        const few = ofFew.getOrInsert(kind, { value, peer });
        if (count === MANY) {
          const [ours, theirs] = [value - few.value, peer - few.peer].map(
            (seconds) => (1000 * seconds) / (MANY - FEW),
          );
          results.push(costRatio(`each further cell with ${kind}`, ours!, theirs!, 'ms', 2));
        }
        if (kind === 'text') textS = value;
        else results.push(costRatio(`${count} cells: ${kind} against text`, value, textS, 's', 2));
      }
    }
    console.error(`one append to ${LARGE_MB} MB`);
    const data = { 'text/html': '<b></b>', 'image/png': randomBytes(500_000).toString('hex') };
    const outputs = [{ output_type: 'display_data', metadata: {}, data }];
    const cells = Array.from({ length: LARGE_MB }, (_, at) => ({ ...cell(`c${at}`), outputs }));
    writeFileSync(path, JSON.stringify(notebook(cells), null, 1));
    const { cpuS, peakMb } = await exec('--append', 'x = 1');
    const name = `memory of an append to ${LARGE_MB} MB`;
    const note = `${cpuS.toFixed(2)} s of CPU`;
    return [
      ...results,
      { name, value: peakMb, unit: 'MB', target: MAX_APPEND_MB, less: true, note },
    ];
  } finally {
    await system.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}
