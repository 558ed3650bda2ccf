import { z } from 'zod';
import { machineBootId } from '../../../util/files/machine-id.ts';
import { type JobLogPage, MAX_JOB_INPUT_BYTES } from '../../protocol/api/job-types.ts';
import type { HttpLimits } from '../http/limits.ts';
import { readJsonBody } from '../http/request-bodies.ts';
import { type ApiContext, HttpError, type Route } from '../http/responses.ts';
import type { JobControl } from './job-control.ts';
import { JOB_REQUEST_SCHEMA, TERMINAL_SIZE_SCHEMA } from './job-record.ts';
import type { JobRunner } from './job-runner.ts';

/** Longest wait for new output. It is below `closeMs`, so that it does not delay a shutdown. */
const WAIT_MS = 3_000;

export const JOB_INPUT_BODY = z.strictObject({
  offset: z.int().min(0).optional(),
  data: z
    .base64()
    .max(4 * Math.ceil(MAX_JOB_INPUT_BYTES / 3))
    .optional(),
  end: z.boolean().optional(),
  size: TERMINAL_SIZE_SCHEMA.optional(),
});

/** /nbos/jobs: a user's own jobs. An admin can also see and stop those of others. */
export function jobRoutes(jobs: JobControl | undefined, limits: HttpLimits): Route[] {
  if (jobs === undefined) return [];
  const ofJob = (
    method: Route['method'],
    suffix: string,
    act: (job: JobRunner, context: ApiContext) => unknown,
  ): Route => ({
    method,
    path: `/nbos/jobs/:id${suffix}`,
    handle: async (context) => {
      const job = jobs.get(context.req.param('id') ?? '', context.get('user'));
      return context.json((await act(job, context)) ?? job.status());
    },
  });
  return [
    {
      method: 'GET',
      path: '/nbos/machine',
      handle: (context) => context.json({ id: machineBootId() }),
    },
    {
      method: 'GET',
      path: '/nbos/jobs',
      handle: (context) => context.json(jobs.list(context.get('user')).map((job) => job.status())),
    },
    {
      method: 'POST',
      path: '/nbos/jobs',
      handle: async (context) => {
        const request = await readJsonBody(context, JOB_REQUEST_SCHEMA, limits.bodyBytes);
        const job = await jobs.submit(request, context.get('user'), context.req.query('folder'));
        return context.json(job.status(), 201);
      },
    },
    ofJob('GET', '', (job) => job.status()),
    ofJob('GET', '/log', (job, context) => {
      if (jobs.mayRead(job, context.get('user'))) return readLog(job, context);
      throw new HttpError(403, 'Only its owner may read the output of a closed terminal');
    }),
    ofJob('POST', '/interrupt', (job, context) => {
      job.noteIntervention('interrupt', context.get('user').id);
      return job.interrupt().then(() => jobs.triedToStore());
    }),
    ofJob('POST', '/cancel', (job, context) => {
      job.noteIntervention('cancel', context.get('user').id);
      job.cancel();
      return jobs.triedToStore();
    }),
    ofJob('POST', '/release', (job) => {
      job.release();
      return jobs.stored();
    }),
    ofJob('POST', '/input', async (job, context) => {
      if (job.record.user.id !== context.get('user').id)
        throw new HttpError(403, "Only a job's owner may send input to it");
      return {
        taken: await job.input(await readJsonBody(context, JOB_INPUT_BODY, limits.bodyBytes)),
      };
    }),
  ];
}

async function readLog(job: JobRunner, context: ApiContext): Promise<JobLogPage> {
  const { from: position = '0', wait, last } = context.req.query();
  if (!/^\d{1,15}$/.test(position))
    throw new HttpError(400, 'from: expected 0, or `next` of the previous answer');
  if (last !== undefined && !/^\d{1,6}$/.test(last))
    throw new HttpError(400, 'last: expected a number of bytes below 1,000,000');
  if (last !== undefined) return { job: job.status(), ...(await job.output.tail(Number(last))) };
  const from = Number(position);
  const { state, reason } = job.status();
  const hasNews = (): boolean =>
    job.output.end > from || job.isOver || job.state !== state || job.status().reason !== reason;
  if (wait !== undefined) await job.waiters.until(hasNews, WAIT_MS);
  // Read the status before the log, so that the log is complete if the status says "ended".
  const page = { job: job.status(), ...(await job.output.read(from)) };
  // A job that has run never has an empty log, so report an empty log as truncated. Logs can be
  // lost because they are neither in backups nor on a standby gateway.
  page.isCut ||= page.end === 0 && page.job.startedAt !== null && page.job.endedAt !== null;
  return page;
}
