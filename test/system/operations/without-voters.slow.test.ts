import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { NO_POOL, System } from '../e2e/system.ts';

test('a host that knows two gateways is refused by one that may not be the only one', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-voters-'));
  const system = System.on(join(folder, 'gateway'));
  try {
    const made = await system.nbos(['keys', '--data', system.data, '--out', folder]);
    assert.is(made.status, 0, made.stderr);
    const [link, other] = [await findFreePort(), await findFreePort()].map(
      (port) => `127.0.0.1:${port}`,
    );
    const place = ['--workspace', mkdtempSync(join(folder, 'work-'))];
    await system.start(['gateway', '--listen', link!, ...place, ...NO_POOL]);
    const keys = ['--keys', join(folder, 'agents.keys'), '--data', join(folder, 'h1')];
    const agent = ['agent', '--host', 'h1', ...keys, '--trust-network', ...place];
    system.spawn([...agent, '--join', `${link},${other}`]);
    await system.until('the host hears why', async () =>
      /refuses this host: its --join names several.*no --voters/.test(system.output),
    );
    const { hosts } = await system.status();
    assert.not(hosts.some(({ up }) => up));
  } finally {
    await system.stop();
    rmSync(folder, { recursive: true, force: true });
  }
});

test.run();
