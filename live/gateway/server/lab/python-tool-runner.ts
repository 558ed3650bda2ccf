import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import type { JobWaitCause } from '../../../protocol/api/job-types.ts';
import { FileRequestQueue } from '../../contents/request-queue.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { type ApiContext, HttpError } from '../../http/responses.ts';
import type { JobControl } from '../../jobs/job-control.ts';
import { JOB_REQUEST_SCHEMA } from '../../jobs/job-record.ts';
import type { JobRunner } from '../../jobs/job-runner.ts';
import { errorPage } from '../openid/pages.ts';
import type { ServedJupyterLab } from './served-jupyterlab.ts';

const START_MS = 120_000;
const RUN_MS = 480_000;
const MAX_WAITING = 8;
const MAX_ERROR_CHARS = 2_000;
/** The Python that has nbconvert and nbgitpuller in the images of `nbos image build`. */
const IMAGE_PYTHON = '/opt/nbos/tools/bin/python';
/** With this exit code, the tool's stdout is a message for its user. */
const EXPLAINED = 3;
/** Causes of waiting that will not clear soon, so the browser's request fails at once. */
const LASTING: readonly JobWaitCause[] = ['quota', 'start-failed', 'not-stored'];

/**
 * Runs Python packages for pages. Each run is a job, so it has the account, the container and the
 * limits of its user, and the gateway executes nothing.
 */
export class PythonToolRunner {
  readonly #jobs: JobControl;
  readonly #lab: ServedJupyterLab;
  readonly #limits: HttpLimits;
  readonly #queue: FileRequestQueue;

  constructor(jobs: JobControl, lab: ServedJupyterLab, limits: HttpLimits) {
    this.#jobs = jobs;
    this.#lab = lab;
    this.#limits = limits;
    this.#queue = new FileRequestQueue({ ...limits, filesAtOnce: 1, filesWaiting: MAX_WAITING });
  }

  /** Answers one request of a user at a time, and shows a refusal to a browser under `failure`. */
  answer(context: ApiContext, failure: string, work: () => Promise<Response>): Promise<Response> {
    return this.#queue.take(context, work).catch((error) => {
      const isShown =
        error instanceof HttpError && context.req.header('sec-fetch-mode') === 'navigate';
      if (isShown) return errorPage(context, failure, error);
      throw error;
    });
  }

  /**
   * Calls `live/helper/job/tool.py` in the user's directory.
   * @throws HttpError 409, 413, 503
   */
  async run(
    context: ApiContext,
    name: 'nbconvert' | 'nbgitpuller',
    given: object,
  ): Promise<Buffer> {
    const command = [name, JSON.stringify(given), ...this.#lab.pythons, IMAGE_PYTHON];
    const request = JOB_REQUEST_SCHEMA.parse({ command, gpus: 0, timeMs: RUN_MS });
    const job = await this.#jobs.submit({ ...request, isTool: true }, context.get('user'));
    const isStuck = (): boolean => LASTING.some((cause) => cause === job.status().cause);
    await job.waiters.until(() => job.state !== 'waiting' || isStuck(), START_MS);
    if (job.state !== 'waiting') await job.waiters.until(() => job.isOver, RUN_MS);
    const { state, reason, exitCode } = job.status();
    if (!job.isOver) {
      job.cancel();
      throw new HttpError(
        503,
        `The server could not do this now: ${reason || 'it took too long.'}`,
      );
    }
    const { stdout, stderr } = await outputOf(job);
    if (state !== 'succeeded') {
      const details = `${String(stderr).slice(-MAX_ERROR_CHARS)}${reason}`.trim();
      const advice = exitCode === EXPLAINED ? String(stdout).slice(0, MAX_ERROR_CHARS) : '';
      throw new HttpError(409, advice.trim() || `${name} failed.`, { extra: { details } });
    }
    return promisify(gunzip)(stdout, { maxOutputLength: 2 * this.#limits.contentsBytes }).catch(
      () => {
        throw new HttpError(
          413,
          `The result is too large or incomplete: run ${name} in a terminal`,
        );
      },
    );
  }
}

async function outputOf({ output }: JobRunner): Promise<Record<'stdout' | 'stderr', Buffer>> {
  const { outputs } = await output.tail(output.bytes);
  const of = (wanted: string): Buffer =>
    Buffer.concat(
      outputs
        .filter(({ stream }) => stream === wanted)
        .map(({ data }) => Buffer.from(data, 'base64')),
    );
  return { stdout: of('stdout'), stderr: of('stderr') };
}
