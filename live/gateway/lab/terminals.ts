import { z } from 'zod';
import { KeyedQueue } from '../../async/keyed-queue.ts';
import { readJson } from '../http/bodies.ts';
import type { HttpLimits } from '../http/limits.ts';
import { type ApiContext, Refusal, type Route } from '../http/responses.ts';
import type { Job } from '../jobs/job.ts';
import type { Jobs } from '../jobs/jobs.ts';
import { JOB_REQUEST } from '../jobs/record.ts';
import type { User } from '../users/people.ts';

export const NEW_TERMINAL = z.object({
  name: z
    .string()
    .regex(/^\w{1,32}$/)
    .optional(),
  cwd: JOB_REQUEST.shape.cwd,
  gpus: JOB_REQUEST.shape.gpus,
});

/** A user's open terminals by name. Each is a shell job, so it outlives pages and gateways. */
function terminalsOf(jobs: Jobs, user: User): Map<string, Job> {
  const open = new Map<string, Job>();
  for (const job of jobs.list({ ...user, admin: false })) {
    const { labName, end, cancelledAt, isHungUp } = job.record;
    if (labName !== undefined && !end && !cancelledAt && !isHungUp) open.set(labName, job);
  }
  return open;
}

/** @throws Refusal 404 */
export function terminalOf(jobs: Jobs, user: User, name: string): Job {
  const job = terminalsOf(jobs, user).get(name);
  if (job === undefined) throw new Refusal(404, `Terminal not found: ${name.slice(0, 32)}`);
  return job;
}

/** The routes of `jupyter_server_terminals`. */
export function terminalRoutes(jobs: Jobs, limits: HttpLimits): Route[] {
  const naming = new KeyedQueue<string>();
  const model = ({ record }: Job) => ({ name: record.labName, job: record.id });
  const named = (context: ApiContext): Job =>
    terminalOf(jobs, context.get('user'), context.req.param('name')!);
  const open = async (user: User, { name, cwd, gpus = 0 }: z.infer<typeof NEW_TERMINAL>) => {
    const taken = terminalsOf(jobs, user);
    let number = 1;
    while (taken.has(`${number}`)) number++;
    const labName = name ?? `${number}`;
    const terminal = { rows: 24, columns: 80, name: 'xterm-256color' };
    const request = JOB_REQUEST.parse({ kind: 'shell', stdin: true, terminal, cwd, gpus });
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
        const wanted = await readJson(context, NEW_TERMINAL, limits.bodyBytes);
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
