import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { settingsFromFlags } from '../../../cli/live/setting-flags.ts';
import { resolveFailoverSettings } from '../../../live/site/failover-options.ts';

const said = (words: Record<string, string>, isOpen = true): unknown =>
  resolveFailoverSettings(settingsFromFlags(words), undefined, isOpen);

test('a gateway is one of two when it has voters', () => {
  assert.is(said({}), undefined);
  const other = 'https://b:8888';
  const second = said({ voters: 'h1,h2,h3', 'other-gateway': `${other}/` });
  assert.equal(second, { voters: ['h1', 'h2', 'h3'], other });
  assert.equal(resolveFailoverSettings({}, second as never, true), second);
  assert.is(resolveFailoverSettings({ voters: ['none'] }, second as never, true), undefined);
});

test('--voters is refused unless it names 3 or 5 distinct hosts', () => {
  for (const voters of ['h1', 'h1,h2', 'h1,h2,h3,h4', 'h1,h1,h2', 'h1,h2,', ''])
    assert.throws(() => said({ voters }), /--voters: expected 3 or 5 ids/);
  assert.throws(() => said({ voters: 'h1,h2,h3' }, false), /join both gateways/);
  assert.throws(() => said({ 'other-gateway': 'http://b' }), /requires --voters/);
});

test.run();
