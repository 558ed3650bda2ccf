import { existsSync } from 'node:fs';
import { POLICIES } from '../../../../core/policies/index.ts';
import type { JournalStart } from '../../../../core/record/journal.ts';
import { HttpError, type Route } from '../../http/responses.ts';
import type { JournalChunkReader } from '../../record/journal-files.ts';

/**
 * Serves the operator's custom policy file as a browser bundle. The dashboard needs it to
 * simulate a what-if.
 */
export function policyRoute(parts: () => JournalChunkReader): Route {
  const bundles = new Map<string, Promise<Uint8Array>>();
  return {
    method: 'GET',
    path: '/web/policy.js',
    handle: async (context) => {
      const file = await policyOf(parts());
      if (file in POLICIES || !existsSync(file))
        throw new HttpError(404, 'The policy of this system is built in, or its file is missing');
      const bundle = bundles.get(file) ?? bundleOf(file);
      bundles.set(file, bundle);
      return context.body(new Uint8Array(await bundle), 200, {
        'content-type': 'text/javascript; charset=utf-8',
      });
    },
  };
}

async function policyOf(parts: JournalChunkReader): Promise<string> {
  const latest = parts.latest();
  const first = latest && (await parts.read(latest));
  const line = first?.lines.subarray(0, first.lines.indexOf('\n')).toString() ?? '{}';
  return (JSON.parse(line) as Partial<JournalStart>).policy ?? '';
}

async function bundleOf(file: string): Promise<Uint8Array> {
  const { build } = await import('esbuild');
  const { outputFiles } = await build({
    entryPoints: [file],
    bundle: true,
    format: 'esm',
    minify: true,
    write: false,
    logLevel: 'silent',
  });
  return outputFiles[0]!.contents;
}
