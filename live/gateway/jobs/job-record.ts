import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { toExtensionKernelId } from '../../protocol/api/extension-kernel-id.ts';
import {
  JOB_END_CAUSES,
  JOB_ID_PATTERN,
  SHELL_CLOSE_REASONS,
} from '../../protocol/api/job-types.ts';
import {
  RESERVED_VARIABLES,
  VARIABLE_NAME_PATTERN,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { GPU_TYPE_SCHEMA } from '../control/kernels/execute-request.ts';

const COMMAND_CHARS = 16_384;
const MAX_SHELL_ENV_CHARS = 131_072;
const TEXT = z.string().refine((text) => !text.includes('\0'), 'has a NUL');
const CELLS = z.int().min(0).max(65_535);
export const TERMINAL_SIZE_SCHEMA = z.object({ rows: CELLS, columns: CELLS });

/** Values by name. Names are checked apart from the record, so that the error can say what is wrong. */
const NAMED = z
  .record(z.string(), TEXT)
  .refine(
    (all) => Object.keys(all).every((name) => VARIABLE_NAME_PATTERN.test(name)),
    'expected names of letters, digits and _ that do not begin with a digit',
  )
  .refine(
    (all) => JSON.stringify(all).length <= COMMAND_CHARS,
    `has more than ${COMMAND_CHARS} characters: use a file`,
  );
const ENV = NAMED.superRefine((all, context) => {
  for (const name of Object.keys(all))
    if (RESERVED_VARIABLES.test(name) || name.startsWith('NOTEBOOKOS_'))
      context.addIssue(`${name} is set by NotebookOS`);
});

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
  gpuType: GPU_TYPE_SCHEMA.optional(),
  /** the cores and memory that the job requests; the defaults depend on its host */
  cpus: z.number().min(0.1).max(100_000).optional(),
  memoryMb: z.int().min(1).optional(),
  /** a label, which the jobs of a sweep can share */
  name: z
    .string()
    .regex(
      /^[\p{L}\p{N}_][\p{L}\p{N}_.,=+:/-]{0,63}$/u,
      'expected up to 64 letters, digits and _.,=+:/-',
    )
    .optional(),
  /** the longest run time of an attempt, without suspensions */
  timeMs: z.int().min(1_000, 'expected at least one second').optional(),
  /** a notebook's parameters, each as a Python literal */
  parameters: NAMED.optional(),
  background: z.boolean().default(false),
  retries: z.int().min(0).max(100).default(0),
  /** whether a client will send standard input */
  stdin: z.boolean().default(false),
  terminal: TERMINAL_SIZE_SCHEMA.extend({ name: TEXT.max(64) }).optional(),
});

export const JOB_REQUEST_SCHEMA = FIELDS.extend({
  env: ENV.optional(),
  /** the environment of the submitting shell; neither its names nor its values are ever shown */
  shellEnv: z
    .record(z.string(), TEXT)
    .refine(
      (all) => JSON.stringify(all).length <= MAX_SHELL_ENV_CHARS,
      `has more than ${MAX_SHELL_ENV_CHARS} characters: unset the largest variables`,
    )
    .optional(),
})
  .refine(
    ({ kind, parameters }) => !parameters || kind === 'notebook',
    'only a notebook has parameters',
  )
  .refine(
    ({ kind, command: { length } }) =>
      ({ command: length > 0, notebook: length === 2, shell: length === 0 })[kind],
    'expected a command, the two files of a notebook, or a shell without a command',
  )
  .refine(({ stdin, retries }) => !stdin || retries === 0, 'input cannot be repeated for a retry');
/** A user's validated request to run a command, a notebook or a shell as a job. */
export type JobRequest = z.infer<typeof JOB_REQUEST_SCHEMA>;

/** What the job of an extension server passes to `live/helper/extension_server/main.py`. */
const EXTENSION_SERVER = z.object({
  python: z.string(),
  /** the server extensions to load, and those never to load */
  modules: z.array(z.string()),
  leftOut: z.array(z.string()),
  baseUrl: z.string(),
  /** the directory to which the paths of the contents API are relative */
  root: z.string(),
  /** the directory in which language servers keep their copies of notebooks */
  virtualDocuments: z.string(),
});
export type ExtensionServerSettings = z.infer<typeof EXTENSION_SERVER>;

const RECORD = z.object({
  ...FIELDS.shape,
  gpus: z.number(),
  id: z.string().regex(JOB_ID_PATTERN),
  user: z.object({ id: z.string(), admin: z.boolean() }),
  /** id of the current attempt's kernel, chosen before the kernel is created */
  kernel: z.string(),
  /** whether the command may have begun in the current attempt's kernel */
  isSent: z.boolean(),
  /** the requested type of GPU, together with that of the job's environment */
  gpuType: z.string().optional(),
  /** the name of a terminal in JupyterLab */
  labName: z.string().optional(),
  /** the terminal's shell has ended or is being hung up, but its programs may go on */
  isHungUp: z.literal(true).optional(),
  /** the gateway runs the job for a request, such as a notebook's export */
  isTool: z.literal(true).optional(),
  /** the job runs its user's Jupyter Server extensions */
  extensionServer: EXTENSION_SERVER.optional(),
  /** the job shares its GPU like a cell */
  sharesGpu: z.literal(true).optional(),
  closedFor: z.enum(SHELL_CLOSE_REASONS).optional(),
  envNames: z.array(z.string()).optional(),
  /** the encrypted values of `envNames`, until the job ends */
  sealedEnv: z.string().optional(),
  hasShellEnv: z.literal(true).optional(),
  /** the encrypted environment of the submitting shell, until the job ends */
  sealedShellEnv: z.string().optional(),
  /** the job comes from a backup, and no attempt begins until its owner releases it */
  isHeld: z.literal(true).optional(),
  restarts: z.int(),
  host: z.string(),
  /** when the job was submitted, in ms since the epoch like the job's other times */
  submittedAt: z.number(),
  startedAt: z.number().optional(),
  cancelledAt: z.number().optional(),
  timedOutAt: z.number().optional(),
  end: z
    .object({
      at: z.number(),
      exitCode: z.int().nullable(),
      reason: z.string(),
      cause: z.enum(JOB_END_CAUSES).optional(),
    })
    .optional(),
});
/** A job's request and progress, which are stored so that the job survives a gateway restart. */
export type JobRecord = z.infer<typeof RECORD>;

/** Releases up to 0.8.0 stored some waiting jobs with a made-up end, and `isUnfinished`. */
const STORED_JOB = RECORD.extend({ isUnfinished: z.literal(true).optional() });
type StoredJob = z.infer<typeof STORED_JOB>;
export const STORED_JOBS_SCHEMA = z.object({ v: z.literal(1), jobs: z.array(STORED_JOB) });
export type StoredJobs = z.infer<typeof STORED_JOBS_SCHEMA>;

/** A new kernel id that begins with the job's id, so that kernel commands accept the job's id. */
export function newKernelId({
  id,
  extensionServer,
}: Pick<JobRecord, 'id' | 'extensionServer'>): string {
  const uuid = id + randomUUID().slice(id.length);
  return extensionServer ? toExtensionKernelId(uuid) : uuid;
}

/** An attempt that has not begun ends with its gateway, so the job gets a new kernel. */
export function restoreJobRecord({ isUnfinished, ...record }: StoredJob): JobRecord {
  if (isUnfinished) record.end = undefined;
  return record.isSent || record.end ? record : { ...record, kernel: newKernelId(record) };
}
