import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../support/skip.ts';
import { PROGRAM } from './nbos.ts';

test('the command runs from its bundle, and reports a bug with source files and lines', () => {
  const fault = 'data:text/javascript,process.stdout.write = () => { throw new TypeError("x"); }';
  const words = ['--import', fault, PROGRAM, '--help'];
  const { stderr } = spawnSync(process.execPath, words, { encoding: 'utf8' });
  const line = /^bug: TypeError: x\n[\s\S]*at cli\/program\.ts:(\d+):/.exec(stderr)?.[1];
  assert.ok(line, `${stderr}\nOnly \`npm run build\` makes the bundle.`);
  const source = readFileSync(join(PROJECT_ROOT, 'cli/program.ts'), 'utf8').split('\n');
  assert.match(source[Number(line) - 1]!, 'process.stdout.write');
});

test('the bundle of nbos plan imports journal code without loading the whole gateway', () => {
  const folder = join(PROJECT_ROOT, 'dist', 'bundle');
  const loaded = new Set(
    readdirSync(folder).filter((name) => /^plan-capacity-\w+\.js$/.test(name)),
  );
  let code = '';
  for (const name of loaded) {
    const text = readFileSync(join(folder, name), 'utf8');
    for (const [, chunk] of text.matchAll(/(?:from|import) "\.\/(.+)";/g)) loaded.add(chunk!);
    code += text;
  }
  assert.ok(code.includes('// live/gateway/record/journal-files.ts'));
  assert.not.ok(code.includes('// live/gateway/gateway.ts'));
});

test.run();
