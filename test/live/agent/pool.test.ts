import { mock } from 'node:test';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PrewarmedProcessPool } from '../../../live/agent/prewarm-pool.ts';
import type { AgentNotification } from '../../../live/protocol/wire/messages.ts';
import { StubFactory } from './stub-runtime.ts';

test('the gateway is reminded of a prewarmed process that nobody has taken', async () => {
  mock.timers.enable({ apis: ['setTimeout'] });
  const told: AgentNotification[] = [];
  const log = pino({ level: 'silent' });
  const pool = new PrewarmedProcessPool(
    new StubFactory(),
    '',
    15_000,
    (notice) => told.push(notice),
    log,
  );
  try {
    for (const name of ['left', 'ended', 'promised']) await pool.start(name, 'python3', []);
    await pool.stop('ended');
    await pool.keepFor('left', Promise.reject(new Error('the disk is full'))).catch(String);
    void pool.keepFor('promised', new Promise(() => undefined));
    told.length = 0;
    for (let second = 0; second < 30; second++) mock.timers.tick(1_000);
    assert.equal(told, [{ t: 'pooled-ready', pooled: 'left' }]);
  } finally {
    await pool.close();
    mock.timers.reset();
  }
});

test.run();
