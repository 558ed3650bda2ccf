import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { JOB_ID } from '../../api/job-types.ts';
import { type StateFile, stateFile } from '../state-file.ts';

const COMMAND_CHARS = 16_384;
const TEXT = z.string().refine((text) => !text.includes('\0'), 'has a NUL');
const CELLS = z.int().min(0).max(65_535);
export const SIZE = z.object({ rows: CELLS, columns: CELLS });

const FIELDS = z.strictObject({
  kind: z.enum(['command', 'notebook', 'shell']).default('command'),
  command: z
    .array(TEXT)
    .refine(
      (words) => JSON.stringify(words).length <= COMMAND_CHARS,
      `has more than ${COMMAND_CHARS} characters: put it into a script`,
    )
    .default([]),
  /** the job's working directory: absolute, or relative to the workspace */
  cwd: TEXT.max(4096).default(''),
  /** name of a kernelspec; '' for the default */
  environment: z.string().max(256).default(''),
  gpus: z.number().min(0).max(1024).optional(),
  background: z.boolean().default(false),
  retries: z.int().min(0).max(100).default(0),
  /** whether a client will send standard input */
  stdin: z.boolean().default(false),
  terminal: SIZE.extend({ name: TEXT.max(64) }).optional(),
});

export const JOB_REQUEST = FIELDS.refine(
  ({ kind, command: { length } }) =>
    ({ command: length > 0, notebook: length === 2, shell: length === 0 })[kind],
  'expected a command, the two files of a notebook, or a shell without a command',
).refine(({ stdin, retries }) => !stdin || retries === 0, 'input cannot be repeated for a retry');
/** A user's validated request to run a command, a notebook or a shell as a job. */
export type JobRequest = z.infer<typeof JOB_REQUEST>;

const RECORD = z.object({
  ...FIELDS.shape,
  gpus: z.number(),
  id: z.string().regex(JOB_ID),
  user: z.object({ id: z.string(), admin: z.boolean() }),
  /** id of the current attempt's kernel, chosen before the kernel is created */
  kernel: z.string(),
  /** whether the job's execute_request may have been sent to the current attempt's kernel */
  isSent: z.boolean(),
  /** the name of a terminal in JupyterLab */
  labName: z.string().optional(),
  restarts: z.int(),
  host: z.string(),
  /** when the job was submitted, in ms since the epoch like the job's other times */
  submittedAt: z.number(),
  startedAt: z.number().optional(),
  cancelledAt: z.number().optional(),
  end: z.object({ at: z.number(), exitCode: z.int().nullable(), reason: z.string() }).optional(),
});
/** A job's request and progress, which are stored so that the job survives a gateway restart. */
export type JobRecord = z.infer<typeof RECORD>;

const STORED = z.object({ v: z.literal(1), jobs: z.array(RECORD) });
export type JobsFile = StateFile<z.infer<typeof STORED>>;

/** Gives access to jobs.json in `folder`, the file that stores all users' jobs. */
export function jobsFile(folder: string, log: Logger): JobsFile {
  return stateFile(join(folder, 'jobs.json'), STORED, (fields) =>
    log.error(fields, 'the list of jobs is damaged; running jobs continue as plain kernels'),
  );
}
