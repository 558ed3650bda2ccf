// time-limit: 600 s
// needs-registry

import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, readdirSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { put, scratchFolder } from '../../traces/scratch.ts';
import { missingServer, Server } from './server.ts';

const SCRATCH = scratchFolder();
const TOOLS = join(PROJECT_ROOT, '.cache/installers');
const missing = existsSync(TOOLS) ? '' : '.cache/installers is not there (.ci/install installers)';

const binOf = (tool: string): string => join(TOOLS, tool, 'node_modules/.bin');

// The part's Node 26 is 26.0.0.
for (const major of [12, 18, 20, 22, 24, 26])
  testWithPart(test, missing, `nbos tells Node ${major} how to get a newer one`, async () => {
    const words = [join(PROJECT_ROOT, 'dist/cli/main.js'), '--version'];
    const { status, stderr } = spawnSync(join(binOf(`node@${major}`), 'node'), words);
    assert.match(
      String(stderr),
      new RegExp(`^nbos: .* is Node ${major}.*\nInstall .*Node 26.*\n$`),
    );
    assert.is(status, 1);
  });

// Debian 12 and Ubuntu 24.04 have Node 18 with npm 9.
for (const [major, npm] of [
  [18, 9],
  [20, 11],
  [22, 11],
  [24, 11],
  [26, 11],
])
  for (const command of ['ci', 'pack'])
    testWithPart(test, missing, `npm ${command} changes nothing on Node ${major}`, async () => {
      const checkout = join(SCRATCH, `${command}-${major}`);
      for (const file of ['package.json', 'package-lock.json', '.npmrc', 'cli/prepare.mjs'])
        cpSync(join(PROJECT_ROOT, file), join(checkout, file));
      // A checkout from which a site may be running, with its build tools.
      put(join(checkout, 'node_modules/.bin/tsc'), '');
      const before = readdirSync(checkout, { recursive: true });
      const PATH = `${binOf(`node@${major}`)}:${binOf(`npm@${npm}`)}:${process.env['PATH']}`;
      const env = { PATH, HOME: SCRATCH, npm_config_offline: 'true' };
      const { status, stderr } = spawnSync('npm', [command], { cwd: checkout, env });
      assert.match(String(stderr), /Required: \{"node":">=26\.15"\}|Install Node 26\.15/);
      assert.is(status, 1);
      assert.equal(readdirSync(checkout, { recursive: true }), before);
    });

testWithPart(test, missing || missingServer, 'OpenSSL 1.1.1 and Python 3.9 are enough', () =>
  Server.use({ gpus: 1 }, async (server) => {
    const old = join(realpathSync(TOOLS), 'old/bin');
    // The installer connects to its service, so it fails with an invalid certificate.
    await server.run(`ln -s ${old}/openssl /usr/local/bin; openssl version | grep -F 1.1.1
      nbos install --python /opt/lab/bin/python`);
    const text = await server.run('openssl x509 -text -noout -in /etc/nbos/cert.pem');
    assert.equal([...text.match(/CA:\w+/g)!], ['CA:FALSE']);

    // The server has no network, so its pip command is tried outside.
    const plan = await server.run('rm /opt/nbos/jupyterlab; nbos install --dry-run');
    const words = /pip install (.*jupyterlab==.*)/.exec(plan)![1]!.split(' ');
    const said = execFileSync(`${old}/python`, ['-m', 'pip', 'install', '--dry-run', ...words]);
    assert.match(String(said), /Would install .*jupyterlab-4/);
  }),
);

test.run();
