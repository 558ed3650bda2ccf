import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { OPTIONS } from '../../core/config/options.ts';
import { DELAY_REASONS, HOST_REFUSALS } from '../../core/delay-reasons.ts';
import { ERROR_CODES } from '../../core/errors.ts';
import { sources } from '../system/repository/source-files.ts';

const PROGRAM = sources().filter(({ path }) => !path.startsWith('test/'));

/** The entries of a list for which no source outside the list's own file matches `useOf`. */
function unused(list: object, ownFile: string, useOf: (entry: string) => string): string[] {
  const users = PROGRAM.filter(({ path }) => path !== ownFile);
  // If the list moved, its own text would count as a use of every entry.
  assert.is(users.length, PROGRAM.length - 1, `${ownFile} does not exist`);
  return Object.keys(list).filter((entry) => {
    const use = new RegExp(useOf(entry));
    return !users.some(({ text }) => use.test(text));
  });
}

test('every declared option is used somewhere in the source', () => {
  const mention = (name: string): string => `\\b${name}\\b`;
  assert.equal(unused(OPTIONS, 'core/config/options.ts', mention), []);
});

test('every error code is thrown', () => {
  const mention = (code: string): string => `'${code}'`;
  assert.equal(unused(ERROR_CODES, 'core/errors.ts', mention), []);
});

// A mention is not enough for reasons and refusals: core ranks the reasons in a second list, and
// words such as 'draining' and 'prewarmed' also name states.
test('every code in DELAY_REASONS is assigned somewhere in the source', () => {
  const given = (code: string): string =>
    `(\\b(recordDelayReason|rejectExecution|giveUp|queueSuspendedCell)\\([^;]*|\\breason(:| =) |: DelayReason \\{((?!\\n\\})[^])*)'${code}'`;
  assert.equal(unused(DELAY_REASONS, 'core/delay-reasons.ts', given), []);
});

test('every code in HOST_REFUSALS is returned somewhere in the source', () => {
  const returned = (code: string): string =>
    `: HostRefusal \\| null \\{((?!\\n\\})[^])*return '${code}'|\\brefusal = '${code}'`;
  assert.equal(unused(HOST_REFUSALS, 'core/delay-reasons.ts', returned), []);
});

test.run();
