import { NbosError } from '../../core/errors.ts';
import { DEFAULT_IMAGE, type DockerSettings, engineAt } from '../../live/agent/index.ts';
import { buildImage, imageAt, TORCH_IMAGE } from '../../live/image/build.ts';
import {
  type Arguments,
  interruption,
  isSet,
  printNote,
  printResult,
  textOf,
} from '../arguments.ts';

/** A Docker image reference of the form NAME:TAG. */
const IMAGE = /^[a-z0-9][a-z0-9._/:-]*:[A-Za-z0-9_][A-Za-z0-9_.-]*$/;

/** `nbos image build`: builds the kernel image, unless it is up to date. */
export async function buildKernelImage(given: Arguments): Promise<void> {
  const torch = isSet(given, 'torch');
  const tag = textOf(given, 'tag') ?? (torch ? TORCH_IMAGE : DEFAULT_IMAGE);
  if (!IMAGE.test(tag))
    throw new NbosError('usage', `--tag: expected NAME:TAG in lower case, found "${tag}"`);
  const base = textOf(given, 'base') ?? '';
  const bootstrap = isSet(given, 'bootstrap');
  if (bootstrap && base !== '')
    throw new NbosError('usage', '--bootstrap makes the base: leave --base out');
  const { id, built } = await buildImage({
    engine: engineAt(textOf(given, 'engine') ?? '', process.env),
    tag,
    base,
    bootstrap,
    slim: isSet(given, 'slim'),
    torch,
    signal: interruption.signal,
    note: (text) => printNote(given, text),
  });
  const text = built ? `built ${tag}` : `${tag} is up to date`;
  printResult(given, text, { image: tag, id, built });
}

/** Builds the kernels' image if it is missing and one of this project's. Returns whether it did. */
export async function provideImage(
  { engine, image }: DockerSettings,
  output: Arguments,
): Promise<boolean> {
  if (image !== DEFAULT_IMAGE && image !== TORCH_IMAGE) return false;
  if ((await imageAt(engineAt(engine, process.env), image)) !== undefined) return false;
  const quiet = output['quiet'] || output['json'];
  await buildKernelImage({ engine, torch: image === TORCH_IMAGE, quiet });
  return true;
}
