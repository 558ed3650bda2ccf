import { spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { createInterface } from 'node:readline';
import * as assert from 'uvu/assert';
import { descendantsOf } from '../../../../live/agent/kernel/process-tree/descendants.ts';
import { readProcFile } from '../../../../live/agent/kernel/process-tree/server-processes.ts';
import { eventually } from '../../protocol/wire/eventually.ts';
import { isAlive } from './kernel-kit.ts';

const ORPHAN_MS = 600;
const WAIT_MS = 60_000;
/** Shows its progress as the process's name. On SIGUSR1, holds the GIL in a native call. */
const CELL = `import ctypes, itertools, signal, time
libc = ctypes.PyDLL(None)
signal.signal(signal.SIGUSR1, lambda *_: (libc.prctl(15, b'native'), libc.sleep(300)))
for step in itertools.count(): libc.prctl(15, b'%d' % step); time.sleep(${ORPHAN_MS / 10_000})`;

export function importOf(path: string): string {
  const name = import.meta.url.endsWith('.ts') ? `${path}.ts` : `${path}.js`;
  return `(await import(${JSON.stringify(new URL(name, import.meta.url))}))`;
}

/**
 * Stops, continues and kills an agent during a cell. `make` is the source of an expression that
 * builds a TestKernel from `options`.
 */
export async function checkAgentLoss(
  make: string,
  hasPeers: boolean,
  isPaused: (pid: number, directory: string) => boolean | Promise<boolean>,
  env = process.env,
): Promise<void> {
  const program = `const { Watchdog } = ${importOf('../../../../live/agent/watchdog')};
    const options = { orphanMs: ${ORPHAN_MS}, watchdog: new Watchdog(() => ${hasPeers}, console) };
    const kernel = ${make};
    await kernel.runtime.start();
    console.log(JSON.stringify([kernel.runtime.pid, kernel.folder, kernel.options.directory]));
    await kernel.run(${JSON.stringify(CELL)});`;
  const agent = spawn(process.execPath, ['--input-type=module', '-e', program], {
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  try {
    const { value } = await createInterface(agent.stdout)[Symbol.asyncIterator]().next();
    const [first, folder, directory] = JSON.parse(value!) as [number, string, string];
    const pid = descendantsOf(first)[0] ?? first;
    const step = (): number => Number(readProcFile(pid, 'comm')) || 0;
    const advances = async (steps: number): Promise<void> => {
      const from = step();
      await eventually(() => step() >= from + steps || !isAlive(pid), WAIT_MS);
      assert.ok(isAlive(pid), 'it must live as long as its agent does');
    };
    await advances(1);
    agent.kill('SIGSTOP');
    if (hasPeers) await eventually(() => isPaused(pid, directory), WAIT_MS);
    else await advances(30);
    agent.kill('SIGCONT');
    await advances(2);
    process.kill(pid, 'SIGUSR1');
    await eventually(() => readProcFile(pid, 'comm').startsWith('native'), WAIT_MS);
    agent.kill('SIGKILL');
    await eventually(() => !isAlive(pid), WAIT_MS);
    rmSync(folder, { recursive: true, force: true });
  } finally {
    agent.kill('SIGKILL');
  }
}
