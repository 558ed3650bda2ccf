import type { JobRole } from '../../protocol/api/job-types.ts';
import type { JobRecord } from './job-record.ts';

/** How the site treats the jobs of one role. */
interface Rules {
  /**
   * A user is waiting for the job. The job is scheduled like a notebook's cell, reserves no default
   * cores, and may use up the user's kernel quota. It starts even if the workspace is full, so that
   * the user can delete files.
   */
  readonly isInteractive: boolean;
  /** Open and finished jobs are counted for each group, so that none crowds another out. */
  readonly group: 'jobs' | 'terminals' | 'tools' | 'extensions';
  /** The role is available even if the site has disabled jobs. */
  readonly isAlwaysOffered: boolean;
  /** A browser can reconnect to the job, so the job times out only at an idle prompt. */
  readonly canReattach: boolean;
  /** How long the job waits for its client; `jobClientMs` if omitted. */
  readonly clientMs?: number;
  /** The shell reads the site's and the user's profile, and has no active virtual environment. */
  readonly isLogin: boolean;
  /** Programs such as tmux go on after the shell has ended. */
  readonly outlivesShell: boolean;
  /** The minimum time for which a job's output is kept after the site has closed the job. */
  readonly unseenMs: number;
  /** The first line of the job's output. */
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
  extensions: { ...BATCH, isInteractive: true, group: 'extensions', isAlwaysOffered: true },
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

/** A terminal that shares its GPU holds none of it at a prompt, so it can stay like any other. */
const SHARING_TERMINAL: Rules = {
  ...RULES['gpu-terminal'],
  clientMs: DAY_MS,
  outlivesShell: true,
  greeting: 'this terminal shares a GPU. Programs in tmux or nohup go on after exit.',
};

export type JobRoleFields = Pick<
  JobRecord,
  'kind' | 'gpus' | 'labName' | 'isTool' | 'extensionServer' | 'sharesGpu'
>;

export function roleOf({ kind, gpus, labName, isTool, extensionServer }: JobRoleFields): JobRole {
  if (extensionServer) return 'extensions';
  if (isTool) return 'tool';
  if (kind !== 'shell') return 'batch';
  if (labName === undefined) return 'shell';
  return gpus > 0 ? 'gpu-terminal' : 'terminal';
}

export function jobRoleRulesOf(job: JobRoleFields): Rules {
  const role = roleOf(job);
  return role === 'gpu-terminal' && job.sharesGpu ? SHARING_TERMINAL : RULES[role];
}
