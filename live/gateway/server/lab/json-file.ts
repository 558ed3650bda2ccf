import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';

/**
 * Reads a file of the operator's Jupyter installation. A missing file counts as an empty object.
 * @throws NbosError file-corrupt
 */
export async function readJsonFile<Shape extends z.ZodType>(path: string, shape: Shape) {
  try {
    return shape.parse(existsSync(path) ? JSON.parse(await readFile(path, 'utf8')) : {});
  } catch (error) {
    const why = error instanceof z.ZodError ? z.prettifyError(error) : (error as Error).message;
    throw new NbosError('file-corrupt', `${path}: ${why}`, 'The operator must repair this file.');
  }
}
