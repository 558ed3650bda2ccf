// The last step of `npm run build`: bundles the command into dist/bundle, for main.ts to load.
// The package's exports, workers and forked helpers remain the compiler's separate modules.
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, posix, relative, resolve, sep } from 'node:path';
import { build } from 'esbuild';

const OUT = resolve('dist', 'bundle');
/** Packages that most starts load. The others are native, read own files, or are seldom used. */
const BUNDLED = [
  '@hono/node-server',
  'chardet',
  'csv-parse',
  'd3-random',
  'hono',
  'leven',
  'openid-client',
  'p-limit',
  'p-map',
  'pino',
  'prom-client',
  'shlex',
  'ws',
  'yargs',
  'zod',
];
/** Native add-ons that `ws` uses if they are installed. */
const OPTIONAL = ['bufferutil', 'utf-8-validate'];

/**
 * Modules find workers, the page and the Python helper relative to their own location, and yargs
 * finds its translations in that way.
 * @param {string} file
 * @returns {string} an expression for the URL that the module has outside the bundle
 */
function originalUrl(file) {
  const path = relative('.', file).split(sep).join('/');
  const [, inYargs] = path.split('node_modules/yargs/');
  if (inYargs !== undefined) return `new URL('${inYargs}', import.meta.resolve('yargs')).href`;
  if (path.includes('node_modules/')) return 'import.meta.url';
  return `new URL('${posix.join('..', path.replace(/\.ts$/, '.js'))}', import.meta.url).href`;
}

/**
 * Bypasses the index.ts of the gateway and the agent. esbuild splits code by file, so a command
 * that imports one name from such a list would load all of it, native libraries included.
 * @param {string} file
 * @returns {string} the file's text, with its lines where they were
 */
function withDirectImports(file) {
  const ofIndex = /^import \{([^}]+)\} from '(.*\/(?:agent|gateway))\/index\.ts';/gm;
  return readFileSync(file, 'utf8').replace(ofIndex, (_, names, folder) => {
    const index = readFileSync(resolve(dirname(file), folder, 'index.ts'), 'utf8');
    return names.replace(/(type )?(\w+)( as \w+)?,?/g, (_, type, name, alias = '') => {
      const [, from] = new RegExp(`\\b${name}\\b[^{}]*\\} from '\\.(.+)'`).exec(index);
      return type ? '' : `import { ${name}${alias} } from '${folder}${from}';`;
    });
  });
}

/**
 * @param {string[]} inputs the bundled files
 * @returns {string} the licences of their packages
 */
function licences(inputs) {
  const packages = inputs.flatMap(
    (path) => /.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? [],
  );
  const texts = [...new Set(packages)].flatMap((folder) =>
    readdirSync(folder)
      .filter((name) => /^(licen[cs]e|notice)/i.test(name))
      .map((name) => `${folder}\n\n${readFileSync(join(folder, name), 'utf8')}`),
  );
  return texts.join('\n\n');
}

const { dependencies } = JSON.parse(readFileSync('package.json', 'utf8'));
const { outputFiles, metafile } = await build({
  entryPoints: ['cli/program.ts'],
  outdir: OUT,
  bundle: true,
  splitting: true,
  format: 'esm',
  platform: 'node',
  target: 'node26',
  sourcemap: true,
  sourcesContent: false,
  metafile: true,
  write: false,
  external: [...Object.keys(dependencies).filter((name) => !BUNDLED.includes(name)), ...OPTIONAL],
  // Bundled CommonJS packages require Node's own modules.
  banner: {
    js: "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);",
  },
  plugins: [
    {
      name: 'original URLs',
      setup(bundler) {
        bundler.onLoad({ filter: /\.(ts|mjs)$/ }, ({ path }) => ({
          contents: withDirectImports(path)
            .replaceAll('import.meta.url', originalUrl(path))
            // Only a namespace import lets esbuild drop the unused two thirds of zod.
            .replace("import { z } from 'zod'", "import * as z from 'zod'"),
          loader: path.endsWith('.ts') ? 'ts' : 'js',
        }));
      },
    },
  ],
});

const files = new Map(outputFiles.map(({ path, text }) => [basename(path), text]));
// The gateway starts this thread from its text, because it may lose access to files as it drops root.
const thread = await build({
  entryPoints: ['live/gateway/contents/json-worker.ts'],
  bundle: true,
  platform: 'node',
  target: 'node26',
  write: false,
});
files.set('json-worker.cjs', thread.outputFiles[0].text);
files.set('LICENSES.txt', licences(Object.keys(metafile.inputs)));
mkdirSync(OUT, { recursive: true });
// Renaming keeps each file whole for a command that starts during a rebuild of the same code.
for (const [name, text] of files) {
  const part = `${OUT}.${process.pid}.part`;
  writeFileSync(part, text);
  renameSync(part, join(OUT, name));
}
for (const name of readdirSync(OUT)) if (!files.has(name)) rmSync(join(OUT, name), { force: true });
