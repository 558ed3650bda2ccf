// time-limit: 600 s
// needs-registry

import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingServer, Server } from './server.ts';

const TOOLS = join(PROJECT_ROOT, '.cache/installers');
const missing = existsSync(TOOLS) ? '' : '.cache/installers is not there (.ci/install installers)';

for (const major of [12, 18])
  testWithPart(test, missing, `Node ${major} is told how to get a newer one`, async () => {
    const node = join(TOOLS, `node@${major}/node_modules/.bin/node`);
    const { status, stderr } = spawnSync(node, [join(PROJECT_ROOT, 'dist/cli/main.js'), 'install']);
    assert.match(String(stderr), new RegExp(`^nbos: .* is Node ${major}.*\nInstall Node 24.*\n$`));
    assert.is(status, 1);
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
