import { Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { NbosError } from '../../../core/errors.ts';
import { withTimeout } from '../../../util/async/with-timeout.ts';
import { SIDE_COMMAND_GRACE_MS, SIDE_COMMAND_MAX_BYTES } from '../kernel/launcher.ts';
import type { PortBridge } from '../kernel/runtime.ts';
import type { ContainerEngineClient } from './engine-client.ts';

/** Runs a command in a container and returns its stdout. The container must not be paused. */
export async function runInContainer(
  engine: ContainerEngineClient,
  id: string,
  argv: readonly string[],
  limitMs: number,
): Promise<string> {
  const request = { Cmd: [...argv], AttachStdout: true, WorkingDir: '/' };
  const exec = await engine
    .ask('a process in a container', () => engine.withoutTimeout.getContainer(id).exec(request))
    .catch((error: Error) => error.message);
  if (typeof exec === 'string') return exec;
  const stream = await engine.ask('the start of a process in a container', () => exec.start({}));
  let output = '';
  const sink = new Writable({
    write: (chunk: Buffer, _, done) => {
      output += chunk.toString();
      if (output.length > SIDE_COMMAND_MAX_BYTES) stream.destroy();
      done();
    },
  });
  engine.withoutTimeout.modem.demuxStream(stream, sink, sink);
  const signal = AbortSignal.timeout(Math.ceil(limitMs) + SIDE_COMMAND_GRACE_MS);
  await finished(stream, { signal }).finally(() => stream.destroy());
  return output;
}

const MAX_LAUNCHER_START_MS = 10_000;
/** Prints a dot, reads a command line from stdin, and replaces itself with that command. */
const LAUNCHER = `import json, os, sys
os.write(1, b'.')
line = sys.stdin.readline()
if line: os.execvp(json.loads(line)[0], json.loads(line))`;

/**
 * Starts a process that waits in a container for the command that `runViaWaitingExec` gives it. A
 * stopping engine takes no new requests, but keeps this process's streams open until the container
 * ends.
 */
export async function startWaitingExec(
  engine: ContainerEngineClient,
  id: string,
  python: string,
): Promise<PortBridge> {
  const launcher = await spawnPipedInContainer(engine, id, [python, '-I', '-S', '-c', LAUNCHER]);
  // Docker answers before the process exists, and cannot start it once the container is paused.
  const first = launcher.output.next().catch(() => undefined);
  const said = (
    await withTimeout(first, MAX_LAUNCHER_START_MS, () => undefined)
  )?.value?.toString();
  if (said === '.') return launcher;
  launcher.close();
  throw new NbosError(
    'engine-failed',
    `a process did not start in a container: ${said ?? 'no answer'}`,
  );
}

/** Runs a command through a launcher, and returns its stdout; '' if the launcher has gone. */
export async function runViaWaitingExec(
  launcher: PortBridge,
  argv: readonly string[],
  limitMs: number,
): Promise<string> {
  const late = setTimeout(launcher.close, limitMs + SIDE_COMMAND_GRACE_MS);
  let output = '';
  try {
    launcher.input.write(`${JSON.stringify(argv)}\n`);
    while (output.length <= SIDE_COMMAND_MAX_BYTES) {
      const { done, value } = await launcher.output.next();
      if (done) break;
      output += value.toString();
    }
  } catch (error) {
    if (output !== '') throw error;
  } finally {
    clearTimeout(late);
    launcher.close();
  }
  return output;
}

/**
 * Starts a process in a container, and returns its stdin and stdout. The container must not be
 * paused.
 */
export async function spawnPipedInContainer(
  engine: ContainerEngineClient,
  id: string,
  argv: readonly string[],
): Promise<PortBridge> {
  const request = { Cmd: [...argv], AttachStdin: true, AttachStdout: true, WorkingDir: '/' };
  const stream = await engine.ask('a process in a container', async () => {
    const exec = await engine.withoutTimeout.getContainer(id).exec(request);
    return exec.start({ hijack: true, stdin: true });
  });
  // An unhandled `error` event would crash the agent. Pending reads and writes report it.
  stream.on('error', () => undefined);
  return { input: stream, output: payloads(stream), close: () => stream.destroy() };
}

const FRAME_HEAD_BYTES = 8;

/**
 * Strips the frame headers from Docker's output stream. Unlike dockerode's demuxStream, this reads
 * only on demand, and so preserves backpressure.
 */
async function* payloads(stream: AsyncIterable<Buffer>): AsyncGenerator<Buffer, undefined> {
  let rest = Buffer.alloc(0);
  for await (const chunk of stream) {
    rest = Buffer.concat([rest, chunk]);
    const whole: Buffer[] = [];
    while (rest.length >= FRAME_HEAD_BYTES) {
      const end = FRAME_HEAD_BYTES + rest.readUInt32BE(4);
      if (rest.length < end) break;
      whole.push(rest.subarray(FRAME_HEAD_BYTES, end));
      rest = rest.subarray(end);
    }
    if (whole.length > 0) yield Buffer.concat(whole);
  }
  return undefined;
}
