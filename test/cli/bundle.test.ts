import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../skip.ts';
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

test.run();
