import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { portableStoreUrl } from '../../../live/stores/open-store.ts';
import { works as worksHere } from '../../cli/live/run-here.ts';
import { NO_POOL, System } from '../e2e/system.ts';

test('backup, restore and gc take the store that the agent reports', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-joined-'));
  const system = System.on(join(folder, 'gateway'));
  const works = async (...words: string[]): Promise<string> => {
    const { status, stdout, stderr } = await system.nbos(words);
    assert.is(status, 0, stderr);
    return stdout;
  };
  try {
    await works('keys', '--data', system.data, '--out', folder);
    const link = `127.0.0.1:${await findFreePort()}`;
    const place = ['--workspace', mkdtempSync(join(folder, 'work-'))];
    const store = join(folder, 'elsewhere');
    await system.start(['gateway', '--listen', link, ...place, ...NO_POOL]);
    const keys = ['--keys', join(folder, 'agents.keys'), '--data', join(folder, 'h1')];
    const own = ['--host', 'h1', '--store', `file:${store}`, '--trust-network'];
    system.spawn(['agent', '--join', link, ...keys, ...own, ...place]);
    await system.untilAvailable('h1 is up', async () =>
      (await system.status()).hosts.some(({ up }) => up),
    );

    const stray = join(store, 'kernels', 'stray', 'blobs', 'a'.repeat(64));
    mkdirSync(dirname(stray), { recursive: true });
    writeFileSync(stray, 'x');
    // A file store dates an object by its ctime, which cannot be set back.
    const { now } = Date;
    Date.now = () => now() + 31 * 86_400_000;
    const env = { NBOS_URL: system.url, NBOS_TOKEN: system.token };
    await worksHere(['gc', '--data', system.data], env).finally(() => {
      Date.now = now;
    });
    assert.not(existsSync(stray));

    const [backup, restored] = [join(folder, 'backup'), join(folder, 'restored')];
    assert.match(await works('backup', backup, '--data', system.data), store);
    assert.match(await works('restore', backup, '--data', restored), store);
    assert.match(readFileSync(join(restored, 'cluster.json'), 'utf8'), store);
  } finally {
    await system.stop();
    rmSync(folder, { recursive: true, force: true });
  }
});

test('the URL that an agent reports has no credentials', () => {
  const env = { REDIS_PASSWORD: 'secret' };
  assert.is(portableStoreUrl('redis://ann@db/2/a?password=secret', env), 'redis://db:6379/2/a');
  const hdfs = 'webhdfs://ann@a/x?delegation=secret&namenode=b:9870';
  assert.is(portableStoreUrl(hdfs, env), 'webhdfs://a:9870/x?namenode=b:9870');
});

test.run();
