import { once } from 'node:events';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { NbosError } from '../../../core/errors.ts';
import { helperProgram } from '../../agent/kernel/injection.ts';
import { within } from '../../async/within.ts';

/** Timeout of each command to the GPU test process, because the GPU driver can hang forever. */
const STEP_MS = 60_000;
const SOCKET = 'trial.sock';
/** The Python modules of `nbos_helper.gpu` that the GPU test process needs. */
const MODULES = ['checkpointer', 'driver', 'trial'];

/** A Python process that was started like a kernel's. */
export interface Started {
  /** process id as seen on the host, not inside a container */
  readonly pid: number;
  /** Resolves with the process's last output once the process has ended. */
  readonly ended: Promise<string>;
  /** Kills the process, and resolves once it is cleaned up. */
  kill(): Promise<void>;
}

/** Starts Python with these arguments in `directory`, which it must be able to read. */
export type Starter = (directory: string, words: readonly string[]) => Promise<Started>;

/**
 * The commands that the GPU test process (helper/nbos_helper/gpu/trial.py) accepts, and their
 * results.
 */
interface Steps {
  load(): { lacks: string };
  start(devices: string): { uuids: string[]; uid: number; canPark: boolean };
  open(): object;
  fork(): { hasWorker: boolean };
  fill(mb: number): { ms: number };
  verify(): { ms: number };
  park(): { ms: number };
  restore(pairs?: string[][]): { ms: number };
}

/** A running Python process that performs GPU operations on request, for `nbos doctor --gpu`. */
export interface TrialProcess {
  readonly pid: number;
  /**
   * Sends one command to the test process, and resolves with its result. Rejects if the GPU driver
   * reports an error, the process ends, or the command times out.
   */
  ask<Step extends keyof Steps>(
    step: Step,
    ...given: Parameters<Steps[Step]>
  ): Promise<ReturnType<Steps[Step]>>;
  kill(): Promise<void>;
}

/** Starts a GPU test process and passes it to `work`. Always kills the process afterwards. */
export async function withTrialProcess<Result>(
  start: Starter,
  work: (process: TrialProcess) => Promise<Result>,
): Promise<Result> {
  const directory = await mkdtemp(join(tmpdir(), 'nbos-doctor-'));
  const [server, socket] = [createServer(), join(directory, SOCKET)];
  let started: Started | undefined;
  try {
    await writeModules(join(directory, 'nbos_gpu'));
    await once(server.listen({ path: socket, writableAll: true }), 'listening');
    const connected = once(server, 'connection') as Promise<[Socket]>;
    started = await start(directory, ['-B', '-m', 'nbos_gpu.trial', socket]);
    const [link] = await inTime('its start', connected, started);
    return await work(processAt(link, started));
  } finally {
    await started?.kill();
    server.close();
    await rm(directory, { recursive: true, force: true });
  }
}

async function writeModules(folder: string): Promise<void> {
  const modules = JSON.parse((await helperProgram()).archive) as Record<string, string>;
  await mkdir(folder);
  for (const name of MODULES)
    await writeFile(join(folder, `${name}.py`), modules[`nbos_helper.gpu.${name}`]!);
}

function processAt(link: Socket, started: Started): TrialProcess {
  const lines = createInterface({ input: link });
  // A socket error means that the process has ended, which `inTime` reports.
  lines.on('error', () => undefined);
  return {
    pid: started.pid,
    kill: started.kill,
    async ask(step, ...given) {
      const answered = new Promise<string>((resolve) => lines.once('line', resolve));
      link.write(`${JSON.stringify([step, ...given])}\n`);
      const answer = JSON.parse(await inTime(`the step "${step}"`, answered, started));
      if (typeof answer.error === 'string') throw new NbosError('gpu-unusable', answer.error);
      return answer;
    },
  };
}

function inTime<Result>(what: string, work: Promise<Result>, { ended }: Started): Promise<Result> {
  const died = ended.then((words) => {
    throw new NbosError(
      'gpu-unusable',
      `the process ended in ${what}: ${words || 'it said nothing'}`,
    );
  });
  const late = (): Error =>
    new NbosError('gpu-unusable', `${what} took more than ${STEP_MS / 1000} s`);
  return within<Result>(Promise.race([work, died]), STEP_MS, late);
}
