import type { JobRole } from '../../api/job-types.ts';
import type { JobRecord } from './record.ts';

/** How the site treats the jobs of one role. */
interface Rules {
  /**
   * A person waits at it. It is scheduled like a notebook's cell, books no default cores, may take
   * its user's last kernels, and starts on a full workspace, so that its user can make room.
   */
  readonly isInteractive: boolean;
  /** Open and finished jobs are counted for each group, so that none crowds another out. */
  readonly group: 'jobs' | 'terminals' | 'tools';
  /** It also runs while jobs are switched off. */
  readonly isAlwaysOffered: boolean;
  /** A page can return to it, so it times out only at an idle prompt. */
  readonly canReattach: boolean;
  /** How long it waits for its client; `jobClientMs` if omitted. */
  readonly clientMs?: number;
  /** It reads the site's and the user's profile, and has no active virtual environment. */
  readonly isLogin: boolean;
  /** Programs such as tmux go on after the shell has ended. */
  readonly outlivesShell: boolean;
  /** How long its owner can at least read its output if the site has closed it. */
  readonly unseenMs: number;
  /** The first line of its output. */
  readonly greeting?: string;
}

const DAY_MS = 86_400_000;

const BATCH: Rules = {
  isInteractive: false,
  group: 'jobs',
  isAlwaysOffered: false,
  canReattach: false,
  isLogin: false,
  outlivesShell: false,
  unseenMs: 0,
};

const RULES: Record<JobRole, Rules> = {
  batch: BATCH,
  shell: { ...BATCH, isInteractive: true },
  tool: { ...BATCH, isInteractive: true, group: 'tools', isAlwaysOffered: true },
  terminal: {
    isInteractive: true,
    group: 'terminals',
    isAlwaysOffered: true,
    canReattach: true,
    clientMs: DAY_MS,
    isLogin: true,
    outlivesShell: true,
    unseenMs: 0,
    greeting: 'no GPU here. For one, open "Terminal with a GPU" in the Launcher.',
  },
  'gpu-terminal': {
    isInteractive: true,
    group: 'terminals',
    isAlwaysOffered: false,
    canReattach: true,
    isLogin: true,
    outlivesShell: false,
    unseenMs: 3 * DAY_MS,
    greeting: 'exit frees the GPU, and ends all programs here, also tmux and nohup.',
  },
};

export type RoleFields = Pick<JobRecord, 'kind' | 'gpus' | 'labName' | 'isTool'>;

export function roleOf({ kind, gpus, labName, isTool }: RoleFields): JobRole {
  if (isTool) return 'tool';
  if (kind !== 'shell') return 'batch';
  if (labName === undefined) return 'shell';
  return gpus > 0 ? 'gpu-terminal' : 'terminal';
}

export function rulesOf(job: RoleFields): Rules {
  return RULES[roleOf(job)];
}
