import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { NbosError } from '../../../../core/errors.ts';
import { finishesWithin } from '../../../../util/async/with-timeout.ts';
import { helperFolder } from '../../../helper/helper-folder.ts';
import { descendantsOf } from './descendants.ts';
import {
  type KernelSpawnCommand,
  KILL_WAIT_MS,
  type ProcessExitStatus,
  type ProcessTree,
  signalProcess,
  spawnRootProcess,
  startAgentExitWatcher,
} from './process-tree.ts';

/** Most scans for new processes to stop, so that endless forking cannot keep the agent busy. */
const MAX_ROUNDS = 10;
const START_MS = 60_000;

/** Starts a kernel under live/helper/reaper.py. Undefined if `python` cannot run that. */
export async function startUnderReaper(
  { argv, env, cwd, log, inherited }: KernelSpawnCommand,
  python: string,
): Promise<ProcessTree | undefined> {
  const words = ['-I', '-S', join(helperFolder(), 'reaper.py'), String(process.pid), ...argv];
  const stdio = ['ignore' as const, 'pipe' as const, log, ...inherited];
  const child = spawn(python, words, { env, cwd, detached: true, stdio });
  const gone = new Promise((resolve) => child.once('exit', resolve).on('error', resolve));
  const reaper = child.pid;
  if (reaper === undefined) return undefined;
  const lines = createInterface({ input: child.stdout! })[Symbol.asyncIterator]();
  const nextLine = async (): Promise<string | undefined> => (await lines.next()).value;
  const said = nextLine();
  const first = (await finishesWithin(said, START_MS)) ? await said : undefined;
  if (first?.startsWith('!')) throw new NbosError('kernel-failed', first.slice(1));
  const pid = Number(first);
  if (!(pid > 1)) {
    child.kill();
    return undefined;
  }
  const members = (): number[] => descendantsOf(reaper);
  const exited = nextLine().then((status): ProcessExitStatus => {
    if (status !== undefined) return exitOf(Number(status));
    // Somebody has killed the reaper, so the kernel can no longer be watched.
    for (const each of [...descendantsOf(pid), pid]) signalProcess(each, 'SIGKILL');
    return [null, 'SIGKILL'];
  });
  const clear = async (): Promise<void> => void (await finishesWithin(gone, KILL_WAIT_MS));
  return { pid, anchor: { reaper }, exited, members, clear, ...signalPauseControls(members) };
}

/**
 * Starts a kernel that is tracked only by its process group and descendants, for systems with
 * neither cgroups nor a subreaper, such as macOS. Detached processes escape the tracking.
 */
export async function startInProcessGroup(command: KernelSpawnCommand): Promise<ProcessTree> {
  const { pid, exited } = await spawnRootProcess(command);
  const watcher = startAgentExitWatcher('read _; kill -s KILL -- "-$1"', String(pid));
  void exited.then(() => watcher.kill('SIGKILL'));
  const members = (): number[] => [pid, ...descendantsOf(pid)];
  const { pause, resume } = signalPauseControls(() => [-pid, ...members()]);
  return { pid, anchor: {}, exited, members, pause, resume, clear: async () => resume() };
}

/** Parents stop first and continue last, so that a shell never sees its job stopped. */
export function signalPauseControls(
  members: () => number[],
): Pick<ProcessTree, 'pause' | 'resume'> {
  const stopped = new Set<number>();
  return {
    pause: () => {
      for (let round = 0; round < MAX_ROUNDS; round++) {
        const running = members().filter((pid) => !stopped.has(pid));
        if (running.length === 0) return;
        for (const pid of running) {
          signalProcess(pid, 'SIGSTOP');
          stopped.add(pid);
        }
      }
    },
    resume: () => {
      for (const pid of [...stopped].reverse()) signalProcess(pid, 'SIGCONT');
      stopped.clear();
    },
  };
}

function exitOf(waitStatus: number): ProcessExitStatus {
  const number = waitStatus & 0x7f;
  if (number === 0) return [waitStatus >> 8, null];
  const name = Object.entries(constants.signals).find(([, each]) => each === number)?.[0];
  return name === undefined ? [128 + number, null] : [null, name as NodeJS.Signals];
}
