import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

const DIST = join(dirname(fileURLToPath(import.meta.url)), '..');

/** The command `nbos`, as users have it. */
export const SHIPPED_PROGRAM = join(DIST, 'cli', 'main.js');

/**
 * The command `nbos` for tests that start many processes. The runner names a bundle of the same
 * code for slow and real files: Node takes a third of the time to load it. Quick files, and files
 * that run without the runner, get the shipped program.
 */
export const PROGRAM = process.env['NBOS_TEST_PROGRAM'] || SHIPPED_PROGRAM;

/** Packages that have native parts, look for files of their own, or are large and seldom loaded. */
const NOT_BUNDLED = [
  '@aws-sdk/*',
  '@observablehq/plot',
  'classic-level',
  'dockerode',
  'esbuild',
  'hyparquet*',
  'ioredis',
  'linkedom',
  'pino',
  'tsx',
  'xz-decompress',
  'zeromq',
];

/**
 * Bundles the built command into `folder`, which must lie below the project so that Node finds the
 * packages that stay outside. Returns the file to run.
 */
export async function bundleProgram(folder: string): Promise<string> {
  const { build, stop } = await import('esbuild');
  await build({
    entryPoints: [SHIPPED_PROGRAM],
    outdir: folder,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    keepNames: true,
    external: NOT_BUNDLED,
    logLevel: 'error',
    // Bundled CommonJS packages require Node's own modules.
    banner: {
      js: "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);",
    },
    plugins: [
      {
        name: 'same layout',
        setup(bundler) {
          // Policy files throw the shipped NbosError, and `instanceof` must know it.
          const errors = join(DIST, 'core', 'errors.js');
          bundler.onResolve({ filter: /\/errors\.js$/ }, ({ path, resolveDir }) =>
            join(resolveDir, path) === errors ? { path: errors, external: true } : undefined,
          );
          // Modules find workers, the page and the Python helper from their own place.
          bundler.onLoad({ filter: /\.m?js$/ }, ({ path }) => {
            const url = JSON.stringify(pathToFileURL(path).href);
            return { contents: readFileSync(path, 'utf8').replaceAll('import.meta.url', url) };
          });
        },
      },
    ],
  });
  await stop();
  return join(folder, 'main.js');
}
