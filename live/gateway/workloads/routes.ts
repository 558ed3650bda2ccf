import { open } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { z } from 'zod';
import { CHART_COLUMNS, type ReplayProgressReport } from '../../protocol/api/workload-types.ts';
import type { HttpLimits } from '../http/limits.ts';
import { readJsonBody, validateShape } from '../http/request-bodies.ts';
import { type ApiContext, HttpError, type Route } from '../http/responses.ts';
import { UploadTooLargeError } from './trace-catalog.ts';
import type { WorkloadControl } from './workloads.ts';

const NAME = z.string().regex(/^[A-Za-z0-9][\w.-]{0,63}$/, 'letters, digits, dots and dashes');
const TEXT = z.string().max(10_000);
const COUNT = z.number().int().min(0);
const MS = z.number().min(0);
const SPEED = z.number().min(1).max(1_000);
const GPUS = z.array(z.number().min(0)).max(CHART_COLUMNS);

export const START_WORKLOAD_BODY = z.strictObject({
  name: NAME,
  trace: z.string().max(100),
  speed: SPEED,
  oversize: z.enum(['error', 'drop', 'clip']).exactOptional(),
  modelGb: z.number().positive().max(1_000).exactOptional(),
});
export const CHANGE_WORKLOAD_BODY = z.strictObject({
  speed: SPEED.exactOptional(),
  isPaused: z.boolean().exactOptional(),
  isStopped: z.literal(true).exactOptional(),
});
export const SYNTHETIC_TRACE_BODY = z.strictObject({
  sessions: z.number().int().min(1).max(10_000),
  hours: z.number().min(1).max(719),
  pauses: z.number().min(0).max(1_000),
  profile: z.literal('class-lesson').exactOptional(),
});
const ROW = z.object({
  letters: z.string().max(CHART_COLUMNS),
  kernel: TEXT,
  reason: TEXT,
  host: TEXT,
});
export const PLAYER_REPORT_BODY: z.ZodType<ReplayProgressReport> = z.object({
  player: TEXT,
  isFirst: z.boolean(),
  trace: TEXT,
  speed: z.number().positive(),
  atMs: MS,
  played: z.object({ ms: MS, totalMs: MS }).optional(),
  notes: z.array(TEXT).optional(),
  endMs: MS,
  cells: z.object({ total: COUNT, ok: COUNT, error: COUNT, lost: COUNT }),
  sessions: z.object({ total: COUNT, open: z.number().int() }),
  live: GPUS,
  simulated: GPUS,
  rows: z.record(TEXT, ROW),
  outcome: z
    .object({
      state: z.enum(['done', 'stopped', 'failed']),
      reason: TEXT,
      comparison: z
        .object({ words: TEXT, heads: z.array(TEXT), rows: z.array(z.array(TEXT)) })
        .optional(),
    })
    .optional(),
});

/** /nbos/workloads and /nbos/traces: see live/protocol/api/workload-types.ts. */
export function workloadRoutes(
  workloads: WorkloadControl | undefined,
  limits: HttpLimits,
): Route[] {
  if (workloads === undefined) return [];
  const named = (context: ApiContext): string => context.req.param('name') ?? '';
  const { bodyBytes } = limits;
  const [all, one] = ['/nbos/workloads', '/nbos/workloads/:name'];
  return [
    {
      method: 'GET',
      path: all,
      admin: true,
      handle: (context) => context.json(workloads.list()),
    },
    {
      method: 'POST',
      path: all,
      admin: true,
      handle: async (context) =>
        context.json(
          await workloads.start(await readJsonBody(context, START_WORKLOAD_BODY, bodyBytes)),
          201,
        ),
    },
    {
      method: 'GET',
      path: one,
      admin: true,
      handle: (context) => context.json(workloads.get(named(context))),
    },
    {
      method: 'GET',
      path: `${one}/files/:file`,
      admin: true,
      handle: async (context) => {
        const name = context.req.param('file') ?? '';
        const file = await open(await workloads.pathOf(named(context), name));
        // Sent as a download: the report has text from an uploaded trace, and a browser must not
        // run that as a page of this site.
        return context.body(Readable.toWeb(file.createReadStream()) as ReadableStream, 200, {
          'content-type': 'application/octet-stream',
          'content-disposition': `attachment; filename="${name}"`,
        });
      },
    },
    {
      method: 'PATCH',
      path: one,
      admin: true,
      handle: async (context) => {
        const change = await readJsonBody(context, CHANGE_WORKLOAD_BODY, bodyBytes);
        return context.json(workloads.change(named(context), change));
      },
    },
    {
      method: 'DELETE',
      path: one,
      admin: true,
      handle: (context) => {
        workloads.remove(named(context));
        return context.body(null, 204);
      },
    },
    {
      method: 'POST',
      path: `${one}/report`,
      admin: true,
      handle: async (context) => {
        const report = await readJsonBody(context, PLAYER_REPORT_BODY, bodyBytes);
        return context.json(workloads.report(validateShape(named(context), NAME), report));
      },
    },
    ...traceRoutes(workloads, named, bodyBytes),
  ];
}

function traceRoutes(
  { traces }: WorkloadControl,
  named: (context: ApiContext) => string,
  bodyBytes: number,
): Route[] {
  const one = '/nbos/traces/:name';
  return [
    {
      method: 'GET',
      path: '/nbos/traces',
      admin: true,
      handle: async (context) => context.json(await traces.list()),
    },
    {
      method: 'GET',
      path: `${one}/check`,
      admin: true,
      handle: async (context) => context.json(await traces.check(named(context))),
    },
    {
      method: 'PUT',
      path: one,
      admin: true,
      handle: async (context) => {
        const { headers, body } = context.req.raw;
        const max = traces.maxBytes;
        // Reject by Content-Length, before reading the body.
        if (Number(headers.get('content-length') ?? 0) > max) throw refused(max);
        const check = await traces
          .upload(named(context), body, context.req.query('columns'))
          .catch((error) => {
            throw error instanceof UploadTooLargeError ? refused(max) : error;
          });
        return context.json(check, check.usable ? 201 : 422);
      },
    },
    {
      method: 'POST',
      path: one,
      admin: true,
      handle: async (context) => {
        const wanted = await readJsonBody(context, SYNTHETIC_TRACE_BODY, bodyBytes);
        return context.json(await traces.synthesize(named(context), wanted), 201);
      },
    },
  ];
}

function refused(max: number): HttpError {
  const size = `${Math.round(max / 1024 / 1024)} MiB`;
  const hint = 'Put it into a folder that the gateway is given with --traces, or raise traceBytes.';
  return new HttpError(413, `A trace that is uploaded may have ${size}`, {
    reason: hint,
    extra: { code: 'request-invalid', hint },
    headers: { connection: 'close' },
  });
}
