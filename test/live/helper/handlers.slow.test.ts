import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { pythons, runPython } from './python.ts';

const CASES = join(PROJECT_ROOT, 'test', 'live', 'helper', 'handler_cases.py');
const SETUP_FIELDS = [
  'identity',
  'packages',
  'pages',
  'platform',
  'python',
  'skipsAnnouncement',
  'status',
];

const found = await pythons();
const missing = found.length > 0 ? '' : 'no Python with ipykernel';

testWithPart(test, missing, 'the helper keeps to its protocol', async () => {
  for (const { path, ipykernel } of found) {
    const { setup_answer, ...seen } = JSON.parse(await runPython(path, [CASES]));
    assert.equal(setup_answer.fields, SETUP_FIELDS);
    assert.is(setup_answer.packages, true);
    assert.equal(seen, {
      unseen: "[] [''] 1 ['nbos']",
      answers_in_cell: [[['names', 'pinned', 'stateBytes', 'status', 'unreplicated'], 'True']],
      loaded_in_cell: [['ambient:imports'], null],
      whole_before_reply: {
        modes: ['0o600'],
        outside: seen.whole_before_reply.outside,
        there: true,
      },
      own_failures: ['ok', "[3] 'result'", null, 'ZeroDivisionError: division by zero', true, true],
      no_room: ['[4] 2', true],
      failed_write: [[], true, ['disk'], 2, true],
      tampered: [[['secret']], [['secret']], [['secret']], true],
      hung_import: [[[['sound'], true]], '1', true],
      assigned_while_waiting: [1, 'new [[1]] False', ['both', 'old']],
      retry_after_failure: '[[1]]',
      devices: ['0,2', '', ''],
      bad_requests: [
        "nbos_setup_request: KeyError: 'key'",
        "nbos_apply_request: KeyError: 'units'",
      ],
      counted_before: "[11] (12, 'len(In), In[11], _i[:9]', 'import os')",
      syntax_warnings: [seen.syntax_warnings[1], seen.syntax_warnings[1]],
      // Debian's ipykernel flushes both streams each time.
      displays: [ipykernel.startsWith('6.17.') ? '5' : '1', true],
      interrupts: [
        'KeyboardInterrupt, ran: False',
        'KeyboardInterrupt, ran: True',
        'ok, ran: True',
      ],
      without_proc: 'True sleep 61',
      lazy_modules: 'None',
    });
    assert.ok(seen.whole_before_reply.outside.length > 0, 'three megabytes travel as a file');
  }
});

test('modules of the helper import each other at their top: later they cannot be found', () => {
  const folder = join(PROJECT_ROOT, 'live', 'helper', 'nbos_helper');
  const files = readdirSync(folder, { recursive: true }) as string[];
  for (const file of files.filter((each) => each.endsWith('.py')))
    assert.not.match(readFileSync(join(folder, file), 'utf8'), /^ +from \./m, file);
});

test.run();
