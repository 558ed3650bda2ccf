import type Docker from 'dockerode';
import {
  diagnoseExit,
  type ExceededMemoryLimit,
  LAST_OUTPUT_SEPARATOR,
} from '../../protocol/exit-diagnosis.ts';
import type { OomKillDetector } from '../kernel/process-tree/oom-watch.ts';
import { type ContainerEngineClient, engineErrorStatus } from './engine-client.ts';

export const CONTAINER_REMOVED_TEXT = 'its container was removed from outside';
const TAIL_LINES = 5;
const TAIL_CHARACTERS = 1000;
/** The banner that ipykernel prints when it starts without a parent. Filtered out as noise. */
export const IPYKERNEL_BANNER =
  /^(NOTE: When using the|To exit, you will|"quit" from a|To read more|To connect|--exist)/;
const GREETING_LINES = 10;
/** Header of a frame in Docker's log stream: stream id, three zeros, length of the text. */
export const LOG_FRAME_HEADER_BYTES = 8;

/** Describes how a container ended, followed by the last lines of its log. */
export async function describeContainerExit(
  engine: ContainerEngineClient,
  container: Docker.Container,
  code: number,
  memoryMb: number,
  oom?: OomKillDetector,
): Promise<{ exit: string; outOfMemory?: boolean }> {
  const what = 'the end of a container';
  let outOfMemory = false;
  try {
    const found = await engine.ask(what, () => container.inspect(), {
      ms: engine.limits.engineQuickMs,
    });
    if (found.State.Status === 'removing') return { exit: CONTAINER_REMOVED_TEXT };
    outOfMemory = found.State.OOMKilled && code === 137;
  } catch (error) {
    if (engineErrorStatus(error) === 404) return { exit: CONTAINER_REMOVED_TEXT };
  }
  const words = await engine
    .ask(what, () => containerLogTail(container), { ms: engine.limits.engineQuickMs })
    .catch(() => '');
  // The engine also reports an OOM kill when the whole host ran out of memory.
  const found = outOfMemory ? oom?.limitHit() : undefined;
  const limit: ExceededMemoryLimit =
    found?.of === 'host' ? found : { of: 'container', mb: memoryMb };
  const how = diagnoseExit({ code, outOfMemory: outOfMemory && limit, words }).cause;
  return { exit: words === '' ? how : how + LAST_OUTPUT_SEPARATOR + words, outOfMemory };
}

/** The last lines that a container wrote, joined. */
export async function containerLogTail(container: Docker.Container): Promise<string> {
  const tail = TAIL_LINES + GREETING_LINES;
  const log = await container.logs({ stdout: true, stderr: true, tail });
  const lines = demuxDockerLog(log as unknown as Buffer).split('\n');
  const words = lines
    .map((line) => line.trim())
    .filter((line) => line !== '' && !IPYKERNEL_BANNER.test(line));
  return words.slice(-TAIL_LINES).join(' | ').slice(-TAIL_CHARACTERS);
}

/** Extracts the text from Docker's multiplexed log of stdout and stderr. */
export function demuxDockerLog(log: Buffer): string {
  let text = '';
  for (let at = 0; at + LOG_FRAME_HEADER_BYTES <= log.length;) {
    const length = log.readUInt32BE(at + 4);
    at += LOG_FRAME_HEADER_BYTES;
    text += log.toString('utf8', at, at + length);
    at += length;
  }
  return text;
}
