import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { ANSWERS_FILE, type RunFolder } from '../../../traces/runs/run-folder.ts';
import type { AtomicOutputFile } from '../../../util/files/output.ts';
import type { Program } from './program-policy.ts';

/**
 * The answers that the program of `nbos step` gave, stored in the run's folder. `nbos view` and
 * `nbos explain` play them back to repeat the run without the program. The file has a header line,
 * and then each answer as the program wrote it.
 */

const ANSWERS_FORMAT = { format: 'nbos-answers', version: 1 } as const;
const HEADER = z.object({ format: z.literal(ANSWERS_FORMAT.format), version: z.int().min(1) });

/** Passes questions on to a program, and stores its answers once `open` has been called. */
export class AnswerRecorder implements Program {
  readonly #program: Program;
  #file: AtomicOutputFile | undefined;

  constructor(program: Program) {
    this.#program = program;
  }

  /** @throws NbosError file-unwritable */
  open(folder: RunFolder): AtomicOutputFile {
    this.#file = folder.file(ANSWERS_FILE);
    this.#file.write(Buffer.from(`${JSON.stringify(ANSWERS_FORMAT)}\n`));
    return this.#file;
  }

  ask(question: () => string): string | undefined {
    const answer = this.#program.ask(question);
    if (answer !== undefined) this.#file?.write(Buffer.from(`${answer}\n`, 'latin1'));
    return answer;
  }
}

/**
 * A stand-in for the program of the run in `folder`, which gives the stored answers in their order.
 * @throws NbosError file-corrupt, format-version
 */
export function readStoredAnswers(folder: string): Program {
  const path = join(folder, ANSWERS_FILE);
  let lines: Iterator<string, undefined>;
  let version: number;
  try {
    lines = linesOf(readFileSync(path));
    version = HEADER.parse(JSON.parse(lines.next().value ?? '')).version;
  } catch (cause) {
    throw new NbosError('file-corrupt', `${path} is missing or damaged`, '', { cause });
  }
  if (version > ANSWERS_FORMAT.version)
    throw new NbosError(
      'format-version',
      `${path}: version ${version}; this program reads up to ${ANSWERS_FORMAT.version}`,
      'A newer release wrote it. Update NotebookOS.',
    );
  return { ask: () => lines.next().value };
}

/** Decodes one line at a time, because the file may be longer than the longest possible string. */
function* linesOf(bytes: Buffer): Generator<string, undefined> {
  let start = 0;
  for (let end = bytes.indexOf('\n'); end !== -1; end = bytes.indexOf('\n', start)) {
    yield bytes.toString('latin1', start, end);
    start = end + 1;
  }
}
