import { NbosError } from '../../../core/errors.ts';

/** Number of output lines included in a build's error message. */
const LAST_LINES = 4;

/** One JSON progress message of an engine's build or import. */
interface Progress {
  stream?: string;
  error?: string;
}

/**
 * Reads an engine's progress stream to its end, and calls `onStep` for each build step. Rejects
 * with `image-failed`, the last lines and `hint` if the engine reports an error or disconnects.
 */
export async function followBuildProgress(
  answers: AsyncIterable<Buffer | string>,
  what: string,
  hint: string,
  onStep: (line: string) => void,
): Promise<void> {
  const last: string[] = [];
  const failed = (reason: string): NbosError =>
    new NbosError('image-failed', `${what}: ${[...last, reason].join(' | ')}.`, hint);
  let rest = '';
  try {
    for await (const chunk of answers) {
      const pieces = (rest + chunk.toString()).split('\n');
      rest = pieces.pop()!;
      for (const piece of pieces) {
        const { stream, error } = readProgress(piece);
        if (error !== undefined) throw failed(error.trim());
        for (const line of (stream ?? '').split('\n').filter((each) => each.trim() !== '')) {
          if (line.startsWith('Step ')) onStep(line.trimEnd());
          else last.push(line.trim());
          if (last.length > LAST_LINES) last.shift();
        }
      }
    }
  } catch (error) {
    throw error instanceof NbosError ? error : failed((error as Error).message);
  }
}

function readProgress(line: string): Progress {
  try {
    const said: unknown = JSON.parse(line);
    return typeof said === 'object' && said !== null ? (said as Progress) : {};
  } catch {
    return {};
  }
}
