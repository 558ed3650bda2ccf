import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { System } from './system.ts';

const hasPromtool = spawnSync('promtool', ['--version']).status === 0;
const missing = missingKernel || (hasPromtool ? '' : 'promtool (package prometheus) is not there');
const test = suite('metrics');

testWithPart(test, missing, "Prometheus's own tool finds no fault in the metrics", async () => {
  const system = await System.up(['--hosts', '3']);
  try {
    const { client } = await system.notebook();
    await client.run('x = 1');
    const metrics = await system.until('hosts have told how they are', async () => {
      const text = await (await system.fetch('/metrics')).text();
      return /^nbos_host_disk_free_bytes\{host="h3"\} [1-9]/m.test(text) ? text : undefined;
    });
    const checked = spawnSync('promtool', ['check', 'metrics'], { input: metrics });
    assert.is(`${checked.stdout}${checked.stderr}`, '');
    assert.is(checked.status, 0);
    assert.match(metrics, /^nbos_cells_total\{status="completed",reason="immediate"\} 1$/m);
    assert.match(metrics, /^nbos_host_agent_memory_bytes\{host="h1"\} [1-9]/m);
    assert.match(metrics, /^nbos_host_gpus_committed\{host="h1"\} 0$/m);
    const log = readFileSync(join(system.data, 'logs', 'gateway.ndjson'), 'utf8');
    const ended = log.split('\n').filter((line) => line.includes('a cell ended'));
    assert.is(ended.length, 1);
    const { level, reason, host } = JSON.parse(ended[0]!) as Record<string, unknown>;
    assert.equal([level, reason], ['info', 'immediate']);
    assert.match(String(host), /^h[123]$/);
    await client.run('import os, time; time.sleep(0.1); os._exit(1)');
    const aborted = await system.until('the aborted cell is logged', async () =>
      readFileSync(join(system.data, 'logs', 'gateway.ndjson'), 'utf8')
        .split('\n')
        .filter((line) => line.includes('a cell ended'))
        .at(1),
    );
    assert.match(aborted, /"runMs":[1-9]/);
  } finally {
    await system.stop();
  }
});

test.run();
