import { Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { BESIDE_BYTES, BESIDE_GRACE_MS } from '../kernel/place.ts';
import type { Engine } from './engine.ts';

/** StartedProcess.runBeside for a container, which must not be paused. */
export async function runInContainer(
  engine: Engine,
  id: string,
  argv: readonly string[],
  limitMs: number,
): Promise<string> {
  const request = { Cmd: [...argv], AttachStdout: true, WorkingDir: '/' };
  const exec = await engine
    .ask('a process in a container', () => engine.patient.getContainer(id).exec(request))
    .catch((error: Error) => error.message);
  if (typeof exec === 'string') return exec;
  const stream = await engine.ask('the start of a process in a container', () => exec.start({}));
  let output = '';
  const sink = new Writable({
    write: (chunk: Buffer, _, done) => {
      output += chunk.toString();
      if (output.length > BESIDE_BYTES) stream.destroy();
      done();
    },
  });
  engine.patient.modem.demuxStream(stream, sink, sink);
  const signal = AbortSignal.timeout(Math.ceil(limitMs) + BESIDE_GRACE_MS);
  await finished(stream, { signal }).finally(() => stream.destroy());
  return output;
}
