import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { helperFolder } from '../../helper/helper-folder.ts';
import { JOB_SESSION_ID } from '../../protocol/api/job-types.ts';
import { buildMessage, newHeader } from '../../protocol/jupyter/headers.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { parameterSweepKey } from './gpu-sharing.ts';
import { jobRoleRulesOf } from './job-kind-rules.ts';
import type { JobRecord } from './job-record.ts';

/**
 * The code of a job's cell. It runs a Python program from the request's metadata. The program is
 * kept out of the code because the dashboard displays the code, after the job's command.
 */
const CODE = "exec(get_ipython().kernel.get_parent()['metadata']['nbos_job'], {})";

function program(name: string, folder = 'job'): string {
  return readFileSync(join(helperFolder(), folder, name), 'utf8');
}

function extensionServerOf({ extensionServer, user }: JobRecord): object | null {
  if (extensionServer === undefined) return null;
  const folder = 'extension_server';
  const names = readdirSync(join(helperFolder(), folder)).filter((name) => name.endsWith('.py'));
  const sources = Object.fromEntries(names.map((name) => [name, program(name, folder)]));
  return { sources, settings: { ...extensionServer, user: user.id } };
}

/** The job's execute_request. Its msg_id is fixed, so a kernel never runs it twice. */
export function jobExecuteRequest(record: JobRecord): JupyterMessage {
  const { id, kind, command, cwd, stdin, terminal, gpus, background, restarts } = record;
  const env = { NOTEBOOKOS_JOB: id, NOTEBOOKOS_RESTARTS: `${restarts}`, TERM: terminal?.name };
  const notebookProgram = kind === 'notebook' ? program('notebook.py') : '';
  const { parameters = {} } = record;
  const { isInteractive, isLogin, outlivesShell } = jobRoleRulesOf(record);
  const job = JSON.stringify({
    kind,
    parameters,
    command,
    cwd,
    stdin,
    terminal,
    env,
    isLogin,
    outlivesShell,
    hasGpu: gpus > 0,
    notebookProgram,
    toolProgram: record.isTool ? program('tool.py') : '',
    shellProgram: isInteractive && terminal ? program('shell.py') : '',
    extensionServer: extensionServerOf(record),
    memoryProgram: program('memory.py'),
  });
  const call = `import IPython, json\nrun(IPython.get_ipython(), json.loads(${JSON.stringify(job)}))`;
  return buildMessage({
    header: { ...newHeader('execute_request', JOB_SESSION_ID), msg_id: JOB_SESSION_ID },
    metadata: {
      nbos: {
        gpus,
        background,
        job: !isInteractive,
        timeMs: record.timeMs,
        sharesGpu: record.sharesGpu,
        // A job that asks for a fraction has said what it needs.
        sweep:
          record.sharesGpu && !isInteractive && gpus === 1 ? parameterSweepKey(record) : undefined,
        notices: true,
        hasRetries: restarts < record.retries,
      },
      nbos_job: `${program('command.py')}\n${call}`,
    },
    content: {
      code: `${JSON.stringify(command.join(' ') || kind)}\n${CODE}`,
      silent: false,
      allow_stdin: false,
    },
  });
}

/** The content of the cell's reply if the command has ended, or could not be started. */
export const EXIT_REPLY_SCHEMA = z.object({
  payload: z.tuple([
    z.object({
      code: z.int(),
      reason: z.string(),
      outputs: z.int(),
      hasBegun: z.boolean().default(true),
      isOutOfMemory: z.boolean().default(false),
      /** from the command's start to its end; the program of 0.3.0 does not say */
      ranMs: z.int().min(0).optional(),
    }),
  ]),
});
