import { readFileSync } from 'node:fs';
import { SourceMap } from 'node:module';

const BUNDLED_PLACE = /(file:\/\/\S+\/dist\/bundle\/[\w-]+\.js):(\d+):(\d+)/g;
const maps = new Map<string, SourceMap>();

/**
 * Replaces the bundle's locations in a stack trace by those in the source files. Maps are read on
 * first use, whereas Node's --enable-source-maps would read them on every start.
 */
export function sourceMapStack(stack: string): string {
  return stack.replace(BUNDLED_PLACE, (place, url: string, line: string, column: string) => {
    const entry = mapOf(url)?.findEntry(Number(line) - 1, Number(column) - 1);
    if (entry === undefined || !('originalSource' in entry)) return place;
    const file = entry.originalSource.replace(/^(\.\.\/)+/, '');
    return `${file}:${entry.originalLine + 1}:${entry.originalColumn + 1}`;
  });
}

function mapOf(url: string): SourceMap | undefined {
  try {
    if (!maps.has(url))
      maps.set(url, new SourceMap(JSON.parse(readFileSync(new URL(`${url}.map`), 'utf8'))));
    return maps.get(url);
  } catch {
    // The source map may be gone if the package was replaced while this process ran. The unmapped
    // stack trace still shows function names.
    return undefined;
  }
}
