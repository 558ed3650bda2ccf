import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../../support/skip.ts';

/** Something that a tutorial asks its reader to do. `shown` is the output on the page. */
export type Step =
  | { kind: 'command'; line: string; shown: string }
  | { kind: 'cell'; code: string; shown: string }
  | { kind: 'file'; name: string; text: string };

const BLOCK = /(?:(?:as|lines in) `(\S+)`:\n\n)?```(\w+)\n(.*?)```(?:\n\n```text\n(.*?)```)?/gs;

/** Reads every code block of a page in docs/tutorials, and fails on one that it cannot run. */
export function readSteps(page: string): Step[] {
  const markdown = readFileSync(join(PROJECT_ROOT, 'docs/tutorials', page), 'utf8');
  const blocks = [...markdown.matchAll(BLOCK)];
  assert.ok(blocks.length > 0, `${page} has no code`);
  return blocks.flatMap(([, name, language, text = '', shown = '']): Step[] => {
    if (name !== undefined) return [{ kind: 'file', name, text }];
    if (language === 'python') return [{ kind: 'cell', code: text.trimEnd(), shown }];
    assert.is(language, 'console', `${page}: expected a cell, commands or a named file:\n${text}`);
    const commands = text
      .replaceAll(/\\\n */g, '')
      .split(/^\$ /m)
      .slice(1);
    return commands.map((command) => {
      const [line = '', ...output] = command.split('\n');
      return { kind: 'command', line, shown: output.join('\n') };
    });
  });
}

/** The arguments of a line that begins with `npx nbos`. */
export function nbosArguments(line: string): string[] {
  assert.match(line, /^npx nbos /);
  return line.split(' ').slice(2);
}

/** Asserts that the page's lines were printed, in order. Ignores `…` and the widths of columns. */
export function assertPrinted(printed: string, shown: string): void {
  const squeezed = (text: string): string => text.replaceAll(/([ -])\1+/g, '$1');
  let from = 0;
  for (const line of squeezed(shown).split('\n')) {
    if (line === '…') continue;
    const at = squeezed(printed).indexOf(line, from);
    assert.ok(at >= 0, `the tutorial shows\n${line}\nbut the output is\n${printed}`);
    from = at + line.length;
  }
}
