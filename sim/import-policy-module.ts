import { hash } from 'node:crypto';
import { realpathSync } from 'node:fs';
import { registerHooks, setSourceMapsSupport } from 'node:module';
import { pathToFileURL } from 'node:url';

/** Gives CommonJS files the `require` that an ES module lacks. */
const BANNER =
  "const require = process.getBuiltinModule('node:module').createRequire(import.meta.url);";

/**
 * Imports a user's TypeScript or JavaScript file, bundled with the files that it imports by path.
 * Node alone would refuse enums, parameter properties, imports without a file extension, TypeScript
 * under node_modules, and `export` in a CommonJS package.
 */
export async function importPolicyModule(path: string): Promise<unknown> {
  const file = realpathSync(path);
  const { build } = await import('esbuild');
  const { outputFiles } = await build({
    entryPoints: [file],
    // Nothing is written. The source map's paths are relative to this name.
    outfile: `${file}.js`,
    write: false,
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    target: `node${process.versions.node}`,
    banner: { js: BANNER },
    define: { __dirname: 'import.meta.dirname', __filename: 'import.meta.filename' },
    sourcemap: 'inline',
    logLevel: 'silent',
    absPaths: ['log'],
  });
  const source = outputFiles[0]!.text;
  // Under the file's own URL, Node finds the packages of the user's project. The query keeps an
  // edited file apart from its earlier versions in Node's cache.
  const url = `${pathToFileURL(file)}?${hash('sha256', source)}`;
  const hooks = registerHooks({
    load: (wanted, context, next) =>
      wanted === url ? { format: 'module', source, shortCircuit: true } : next(wanted, context),
  });
  setSourceMapsSupport(true, { nodeModules: true });
  try {
    return await import(url);
  } finally {
    hooks.deregister();
  }
}
