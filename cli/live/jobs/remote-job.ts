import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import type { AdminClient } from '../../../live/client/admin-client.ts';
import { HttpFailure } from '../../../live/client/http-errors.ts';
import {
  type JobInput,
  type JobLogPage,
  type JobOutputChunk,
  type JobStatus,
  MAX_JOB_INPUT_BYTES,
} from '../../../live/protocol/api/job-types.ts';
import { stderrNoteContent } from '../../../live/protocol/jupyter/user-notes.ts';
import { isFlagSet, type ParsedArguments, printNote } from '../../arguments.ts';

/** How long a command waits for a gateway that restarts. */
const RECONNECT_MS = 600_000;
/** How much of the end of a log is searched first for its last lines. */
const TAIL_BYTES = 999_999;
const RETRY_MS = 500;
const INPUT_RETRY_MS = 50;

/** The CLI's handle on a job of the gateway. Retries requests while the gateway is unreachable. */
export class RemoteJob {
  readonly id: string;
  /** true if the gateway dropped some of the job's output before this command could print it */
  hasMissedOutput = false;
  readonly #client: AdminClient;
  readonly #given: ParsedArguments;
  /** the position in the log at which `print` begins */
  #from = 0;

  constructor(client: AdminClient, id: string, given: ParsedArguments) {
    this.id = id;
    this.#client = client;
    this.#given = given;
  }

  note(text: string): void {
    if (!isFlagSet(this.#given, 'quiet')) process.stderr.write(stderrNoteContent(text).text);
  }

  /** Prints the last lines of the job's output, and makes `print` go on after them. */
  async printTail(lines: number): Promise<void> {
    let page = await this.#ask<JobLogPage>(`log?last=${TAIL_BYTES}`);
    let tail = tailJobOutputs(page.outputs, lines);
    if (tail === undefined && page.isCut) {
      tail = [];
      const { end } = page;
      for (let from = 0; from < end; from = page.next) {
        page = await this.#ask<JobLogPage>(`log?from=${from}`);
        tail = tail.concat(page.outputs);
        if (page.next === from) break;
      }
      tail = tailJobOutputs(tail, lines) ?? tail;
    }
    for (const output of tail ?? page.outputs) if (output.data !== '') await this.#write(output);
    this.#from = page.next;
  }

  /** Prints the job's output so far. With `follows`, keeps printing until the job has ended. */
  async print(follows: boolean, onStatus?: (job: JobStatus) => void): Promise<JobStatus> {
    let [from, until, told] = [this.#from, Number.POSITIVE_INFINITY, ''];
    for (;;) {
      const page = await this.#ask<JobLogPage>(`log?from=${from}${follows ? '&wait' : ''}`);
      const { job } = page;
      onStatus?.(job);
      if (page.isCut) this.note('earlier output is no longer kept on this gateway.');
      this.hasMissedOutput ||= page.isCut;
      for (const output of page.outputs) if (output.data !== '') await this.#write(output);
      // Strip numbers from the reason why the job waits, so that a mere change of a number does not
      // print the reason again.
      const reason = job.endedAt === null ? job.reason.replaceAll(/\d[\w.]*/g, '') : '';
      if (reason !== '' && reason !== told) this.note(`job ${job.id}: ${job.reason}`);
      if (told !== '' && reason === '' && job.state === 'running')
        this.note(`job ${job.id} is running.`);
      told = reason;
      from = page.next;
      if (!follows || job.endedAt !== null) until = Math.min(until, page.end);
      if (from < until) continue;
      if (isFlagSet(this.#given, 'json'))
        await writeToStream(process.stdout, `${JSON.stringify({ job })}\n`);
      return job;
    }
  }

  /** Prints the gateway's notes in the job's log, such as which working directory the job got. */
  async printNotes(): Promise<void> {
    const { outputs } = await this.#ask<JobLogPage>('log?from=0');
    for (const { stream, data } of outputs)
      if (stream === 'note') printNote(this.#given, `${Buffer.from(data, 'base64')}`.trimEnd());
  }

  async #write(output: JobOutputChunk): Promise<void> {
    const bytes = Buffer.from(output.data, 'base64');
    if (isFlagSet(this.#given, 'json'))
      await writeToStream(process.stdout, `${JSON.stringify(output)}\n`);
    else if (output.stream !== 'note') await writeToStream(process[output.stream], bytes);
    else if (!isFlagSet(this.#given, 'quiet')) await writeToStream(process.stderr, bytes);
  }

  async stop(how: 'interrupt' | 'cancel'): Promise<void> {
    await this.#ask(how, {});
  }

  /** Sends a whole stream as standard input, no faster than the job reads it. */
  async feed(source: AsyncIterable<Buffer>): Promise<void> {
    let offset = 0;
    for await (const chunk of source)
      for (let at = 0; at < chunk.length; at += MAX_JOB_INPUT_BYTES) {
        const part = chunk.subarray(at, at + MAX_JOB_INPUT_BYTES);
        await this.send({ offset, data: part.toString('base64') });
        offset += part.length;
      }
    await this.send({ offset, end: true });
  }

  async send(input: JobInput): Promise<void> {
    while (!(await this.#ask<{ taken: boolean }>('input', input)).taken)
      await sleep(INPUT_RETRY_MS);
  }

  /** Tells the gateway that the job's client is still there. */
  async heartbeat(): Promise<void> {
    const request = { method: 'POST', body: {} };
    await this.#client.json(`/nbos/jobs/${this.id}/input`, request).catch(() => undefined);
  }

  async #ask<Answer>(what: string, body?: object): Promise<Answer> {
    let failures = 0;
    for (let deadline: number | undefined; ; await sleep(RETRY_MS))
      try {
        const request = body && { method: 'POST', body };
        const answer = await this.#client.json<Answer>(`/nbos/jobs/${this.id}/${what}`, request);
        if (failures > 1 && !body) this.note('the gateway answers again.');
        return answer;
      } catch (error) {
        if (!isTransient(error)) throw error;
        // Warn only at the second failure: one request can time out merely because the user
        // suspended this process with Ctrl-Z.
        if (++failures === 2 && !body) this.note('the gateway does not answer; retrying.');
        deadline ??= performance.now() + RECONNECT_MS;
        if (performance.now() < deadline) continue;
        const hint = `The job may still run: nbos logs ${this.id} --follow`;
        throw new NbosError('gateway-unreachable', (error as Error).message, hint);
      }
  }
}

/** The outputs that make up the last `count` lines; undefined unless there are more lines. */
export function tailJobOutputs(
  outputs: readonly JobOutputChunk[],
  count: number,
): JobOutputChunk[] | undefined {
  if (count === 0) return [];
  let [left, isLastByte] = [count, true];
  for (let index = outputs.length - 1; index >= 0; index--) {
    const text = atob(outputs[index]!.data);
    for (let at = text.length - 1; at >= 0; at--, isLastByte = false)
      if (text[at] === '\n' && !isLastByte && --left === 0)
        return [
          { ...outputs[index]!, data: btoa(text.slice(at + 1)) },
          ...outputs.slice(index + 1),
        ];
  }
  return undefined;
}

/**
 * Whether a failed request is worth retrying. That includes a truncated response, which throws a
 * plain Error, and HTTP 502 to 504 from a proxy that cannot reach the gateway.
 */
function isTransient(error: unknown): boolean {
  if (!(error instanceof NbosError)) return true;
  if (error instanceof HttpFailure) return [502, 503, 504].includes(error.httpStatus);
  return error.code === 'gateway-unreachable' || error.code === 'no-quorum';
}

export function writeToStream(stream: NodeJS.WriteStream, data: string | Buffer): Promise<void> {
  return new Promise((resolve) => stream.write(data, () => resolve()));
}
