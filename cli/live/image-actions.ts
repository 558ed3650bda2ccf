import { NbosError } from '../../core/errors.ts';
import { createEngineClient, type DockerSettings, findStockImage } from '../../live/agent/index.ts';
import { buildImage, findImage, usualImageOf } from '../../live/launch/image/build.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import {
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
} from '../arguments.ts';

/** A Docker image reference of the form NAME:TAG. */
const IMAGE = /^[a-z0-9][a-z0-9._/:-]*:[A-Za-z0-9_][A-Za-z0-9_.-]*$/;

/** `nbos image build`: builds the kernel image, unless it is up to date. */
export async function buildKernelImage(given: ParsedArguments): Promise<void> {
  const torch = isFlagSet(given, 'torch');
  const named = getString(given, 'tag');
  if (named !== undefined && !IMAGE.test(named))
    throw new NbosError('usage', `--tag: expected NAME:TAG in lower case, found "${named}"`);
  const base = getString(given, 'base') || undefined;
  const bootstrap = isFlagSet(given, 'bootstrap');
  if (bootstrap && base !== undefined)
    throw new NbosError('usage', '--bootstrap makes the base: leave --base out');
  const engine = createEngineClient(getString(given, 'engine') ?? '', process.env);
  const tag = named ?? (await usualImageOf(engine, torch));
  const { id, built } = await buildImage({
    engine,
    tag,
    base,
    bootstrap,
    slim: isFlagSet(given, 'slim'),
    torch,
    signal: interruptController.signal,
    note: (text) => printNote(given, text),
  });
  const text = built ? `built ${tag}` : `${tag} is up to date`;
  printResult(given, text, { image: tag, id, built });
}

/** Builds the kernels' image if it is missing and one of this project's. Returns whether it did. */
export async function buildImageIfMissing(
  { engine, image }: DockerSettings,
  output: ParsedArguments,
): Promise<boolean> {
  if (findStockImage(image) === undefined) return false;
  if ((await findImage(createEngineClient(engine, process.env), image)) !== undefined) return false;
  const quiet = output['quiet'] || output['json'];
  await buildKernelImage({ engine, tag: image, quiet });
  return true;
}
