import { z } from 'zod';
import { KeyedQueue } from '../../../../util/async/keyed-queue.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import type { JobControl } from '../../jobs/job-control.ts';
import { JOB_REQUEST_SCHEMA } from '../../jobs/job-record.ts';
import type { JobRunner } from '../../jobs/job-runner.ts';
import type { User } from '../../users/known-users.ts';

export const NEW_TERMINAL_BODY = z.object({
  name: z
    .string()
    .regex(/^\w{1,32}$/)
    .optional(),
  cwd: JOB_REQUEST_SCHEMA.shape.cwd,
  gpus: JOB_REQUEST_SCHEMA.shape.gpus,
});

/** A user's open terminals by name. Each is a shell job, so it outlives pages and gateways. */
function terminalsOf(jobs: JobControl, user: User): Map<string, JobRunner> {
  const open = new Map<string, JobRunner>();
  for (const job of jobs.list({ ...user, admin: false })) {
    const { labName, end, cancelledAt, isHungUp } = job.record;
    if (labName !== undefined && !end && !cancelledAt && !isHungUp) open.set(labName, job);
  }
  return open;
}

/** @throws HttpError 404 */
export function requireTerminalJob(jobs: JobControl, user: User, name: string): JobRunner {
  const job = terminalsOf(jobs, user).get(name);
  if (job === undefined) throw new HttpError(404, `Terminal not found: ${name.slice(0, 32)}`);
  return job;
}

/** The routes of `jupyter_server_terminals`. */
export function terminalRoutes(jobs: JobControl, limits: HttpLimits): Route[] {
  const naming = new KeyedQueue<string>();
  const model = ({ record }: JobRunner) => ({ name: record.labName, job: record.id });
  const named = (context: ApiContext): JobRunner =>
    requireTerminalJob(jobs, context.get('user'), context.req.param('name')!);
  const open = async (user: User, { name, cwd, gpus = 0 }: z.infer<typeof NEW_TERMINAL_BODY>) => {
    const taken = terminalsOf(jobs, user);
    let number = 1;
    while (taken.has(`${number}`)) number++;
    const labName = name ?? `${number}`;
    const terminal = { rows: 24, columns: 80, name: 'xterm-256color' };
    const request = JOB_REQUEST_SCHEMA.parse({ kind: 'shell', stdin: true, terminal, cwd, gpus });
    return taken.get(labName) ?? jobs.submit({ ...request, labName }, user);
  };
  return [
    {
      method: 'GET',
      path: '/api/terminals',
      handle: (context) =>
        context.json(Array.from(terminalsOf(jobs, context.get('user')).values(), model)),
    },
    {
      method: 'POST',
      path: '/api/terminals',
      handle: async (context) => {
        const user = context.get('user');
        const wanted = await readJsonBody(context, NEW_TERMINAL_BODY, limits.bodyBytes);
        return context.json(model(await naming.run(user.id, () => open(user, wanted))));
      },
    },
    {
      method: 'GET',
      path: '/api/terminals/:name',
      handle: (context) => context.json(model(named(context))),
    },
    {
      method: 'DELETE',
      path: '/api/terminals/:name',
      handle: (context) => {
        named(context).hangUp();
        return context.body(null, 204);
      },
    },
  ];
}
