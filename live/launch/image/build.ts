import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { copyFile, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { NbosError } from '../../../core/errors.ts';
import {
  type ContainerEngineClient,
  engineErrorStatus,
  findStockImage,
  inheritedEnvironment,
  STOCK_IMAGES,
} from '../../agent/index.ts';
import { BOOTSTRAP_BASE_IMAGE, bootstrapBaseImage } from './bootstrap-base-image.ts';
import { followBuildProgress } from './engine-progress.ts';

/** The image label that holds the hash of its recipe files and build arguments. */
const RECIPE_LABEL = 'org.notebookos.recipe';
/** The image label in which the Dockerfile records its Python version. */
const PYTHON_LABEL = 'org.notebookos.python';
const RECIPE_FILES = ['Dockerfile', 'install-python'];
const BUILD_MS = 60 * 60_000;
/** Pinned, because each host builds its own image, and saved tensors move between hosts. */
const TORCH_PACKAGES = 'torch==2.16.0 torchvision==0.29.2';
/** For a new image of the operator's own name, which other hosts may have built before 0.10.0. */
const OTHER_IMAGES_PYTHON = '3.11';
const PIP_CERT = 'pip-cert.pem';

/** The options of one build of the Docker image in which kernels run. */
export interface ImageBuildOptions {
  readonly engine: ContainerEngineClient;
  /** NAME:TAG of the image to build */
  readonly tag: string;
  /** base image; undefined for the Dockerfile's default */
  readonly base: string | undefined;
  /** whether to create the base image with debootstrap instead of pulling it from a registry */
  readonly bootstrap: boolean;
  /** whether to leave the C++ compiler out of the image */
  readonly slim?: boolean;
  /** whether to add PyTorch with CUDA */
  readonly torch?: boolean;
  readonly signal: AbortSignal;
  readonly note: (text: string) => void;
}

/** The Docker image that `buildImage` built, or found to be up to date. */
export interface BuiltImage {
  readonly id: string;
  /** false if Docker already had an up-to-date image, so that nothing was built */
  readonly built: boolean;
}

/**
 * Builds the kernel image from the Dockerfile beside this file, unless Docker already has an image
 * from the same Dockerfile and build options. Rejects with `image-failed`, or with the errors of
 * `ContainerEngineClient.ask`.
 */
export async function buildImage(build: ImageBuildOptions): Promise<BuiltImage> {
  const { engine, tag, note } = build;
  const signal = AbortSignal.any([build.signal, AbortSignal.timeout(BUILD_MS)]);
  const folder = recipeFolder();
  const base = build.bootstrap ? BOOTSTRAP_BASE_IMAGE : build.base;
  const before = await findImage(engine, tag);
  const stock = findStockImage(tag);
  const python = stock?.python ?? before?.python ?? OTHER_IMAGES_PYTHON;
  const chosen = {
    PYTHON: python,
    ...(base === undefined ? {} : { BASE: base }),
    ...(build.slim ? { COMPILER: '' } : {}),
    ...(build.torch || stock?.hasTorch ? { PACKAGES: TORCH_PACKAGES } : {}),
  };
  const recipe = RECIPE_FILES.reduce(
    (hash, name) => hash.update(readFileSync(join(folder, name))),
    createHash('sha256').update(JSON.stringify(chosen)),
  ).digest('hex');
  if (before?.recipe === recipe) return { id: before.id, built: false };
  if (build.bootstrap && (await findImage(engine, BOOTSTRAP_BASE_IMAGE)) === undefined)
    await bootstrapBaseImage(engine, note, signal);
  const from = base === undefined ? '' : ` from ${base}`;
  const what = `container engine ${engine.place}: build of ${tag}${from}`;
  const context = await mkdtemp(join(tmpdir(), 'nbos-build-'));
  try {
    for (const name of RECIPE_FILES) await copyFile(join(folder, name), join(context, name));
    const options = {
      t: tag,
      labels: { [RECIPE_LABEL]: recipe },
      buildargs: { ...proxies(), ...(await copyPipSettings(context)), ...chosen },
      // Build on the host's network, because some Docker daemons have no other for downloads.
      networkmode: 'host',
      forcerm: true,
      abortSignal: signal,
    };
    const src = await readdir(context);
    const answers = await engine.ask(
      'build of the image',
      (docker) => docker.buildImage({ context, src }, options),
      { ms: BUILD_MS },
    );
    await followBuildProgress(answers as AsyncIterable<Buffer>, what, hintFor(build), note);
  } finally {
    await rm(context, { recursive: true });
  }
  const after = await findImage(engine, tag);
  if (after === undefined)
    throw new NbosError('image-failed', `${what}: it ended without an image`, hintFor(build));
  if (before !== undefined && before.recipe !== '' && before.id !== after.id)
    await removeOld(engine, before.id);
  return { id: after.id, built: true };
}

/** The image to build without --tag: that of the newest Python which the engine already has. */
export async function usualImageOf(
  engine: ContainerEngineClient,
  hasTorch: boolean,
): Promise<string> {
  const found = await Promise.all(STOCK_IMAGES.map(({ name }) => findImage(engine, name)));
  const { python } = STOCK_IMAGES.find((_, at) => found[at] !== undefined) ?? STOCK_IMAGES[0]!;
  return STOCK_IMAGES.find((each) => each.python === python && each.hasTorch === hasTorch)!.name;
}

function hintFor({ bootstrap, base }: ImageBuildOptions): string {
  if (bootstrap || base !== undefined)
    return 'The last lines say what failed; run it again after that.';
  return 'Where no registry can be reached: --bootstrap, or --base with an image that is there.';
}

/** The image with this name, or undefined if the engine has none. */
export async function findImage(
  engine: ContainerEngineClient,
  name: string,
): Promise<{ id: string; recipe: string; python: string | undefined } | undefined> {
  try {
    const image = await engine.ask(`look at ${name}`, (docker) => docker.getImage(name).inspect());
    const labels = image.Config?.Labels ?? {};
    return { id: image.Id, recipe: labels[RECIPE_LABEL] ?? '', python: labels[PYTHON_LABEL] };
  } catch (error) {
    if (engineErrorStatus(error) === 404) return undefined;
    throw error;
  }
}

/** Removes the image that a build has replaced, unless containers still use that image. */
async function removeOld(engine: ContainerEngineClient, id: string): Promise<void> {
  await engine
    .ask('removal of the image before', (docker) => docker.getImage(id).remove())
    .catch((error: unknown) => {
      if (![404, 409].includes(engineErrorStatus(error))) throw error;
    });
}

/**
 * Copies the certificates that pip trusts into the build context, and returns build arguments.
 * An index with a password is refused, because the image's history would show it.
 */
async function copyPipSettings(context: string): Promise<Record<string, string>> {
  const env = inheritedEnvironment(process.env);
  const index = env['PIP_INDEX_URL'];
  if (process.env['PIP_INDEX_URL'] && !index)
    throw new NbosError(
      'image-failed',
      'PIP_INDEX_URL has a password, which the image would keep',
      'Unset it, or name an index that needs none.',
    );
  const cert = env['PIP_CERT'] || env['REQUESTS_CA_BUNDLE'] || env['SSL_CERT_FILE'];
  if (cert)
    await copyFile(cert, join(context, PIP_CERT)).catch(() => {
      const hint = 'Name a PEM file in PIP_CERT.';
      throw new NbosError('image-failed', `pip's certificates in ${cert} cannot be read`, hint);
    });
  return {
    ...(index && { PIP_INDEX_URL: index }),
    ...(cert && { PIP_CERT: `/opt/nbos/${PIP_CERT}` }),
  };
}

/** The proxy variables as build arguments: a build does not inherit them by itself. */
function proxies(): Record<string, string> {
  const names = ['http_proxy', 'https_proxy', 'no_proxy'];
  const given = [...names, ...names.map((name) => name.toUpperCase())].flatMap((name) => {
    const value = process.env[name];
    return value ? [[name, value] as const] : [];
  });
  return Object.fromEntries(given);
}

/**
 * Finds the Dockerfile's folder. The build does not copy the Dockerfile into dist/, so compiled
 * code looks for it in the source tree.
 */
function recipeFolder(): string {
  const here = dirname(fileURLToPath(import.meta.url));
  const candidates = [join(here, '../../image'), join(here, '../../../../live/image')];
  const folder = candidates.find((each) => existsSync(join(each, 'Dockerfile')));
  if (folder === undefined)
    throw new NbosError(
      'file-not-found',
      `live/image/Dockerfile is not where it was installed (${candidates.join(', ')})`,
      'Install the package again.',
    );
  return folder;
}
