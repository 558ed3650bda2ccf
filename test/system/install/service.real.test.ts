// time-limit: 900 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { missingServer, Server } from './server.ts';

const INSTALL = 'nbos install --python /opt/lab/bin/python';
const FILES = 'cat /etc/nbos/* /etc/systemd/system/nbos.service; systemctl show -p MainPID nbos';

/** Runs a cell in ann's notebook through the kernelspec, and shuts its kernel down again. */
function cell(server: Server, token: string, code: string, shutdowns = 0): Promise<string> {
  const undo = `client.execute_interactive('%undo shutdown-${shutdowns}', allow_stdin=False)`;
  const script = `
export NBOS_URL=https://gpu:8443 NBOS_TOKEN=${token} NODE_EXTRA_CA_CERTS=/etc/nbos/cert.pem
nbos kernelspec install --quiet
touch a.ipynb
JPY_SESSION_NAME=$PWD/a.ipynb /opt/lab/bin/python - <<'END'
from jupyter_client.manager import start_new_kernel
manager, client = start_new_kernel(120, 'nbos')
${shutdowns > 0 ? undo : ''}
client.execute_interactive(${JSON.stringify(code)}, allow_stdin=False)
manager.shutdown_kernel()
END`;
  return server.run(script, 'ann');
}

testWithPart(test, missingServer, 'an installed server outlives crashes and its own removal', () =>
  Server.use({ gpus: 2 }, async (server) => {
    await server.run('useradd -m -s /bin/bash ann; chmod 700 /home/ann');
    assert.match((await server.try(INSTALL, 'ann')).output, 'needs root');
    assert.match(await server.run(`${INSTALL} --dry-run`), 'would write /etc/nbos/site.json');
    await server.run('test ! -e /etc/nbos; test ! -e /var/lib/nbos; ! id nbos');
    assert.match((await server.try(`${INSTALL} --workspace /gone`)).output, /not started: \/gone/);
    assert.match(await server.run('umask 077; nbos install --workspace /home'), 'serves 2 GPUs');
    const installed = await server.run(FILES);
    await server.run('nbos install');
    assert.is(await server.run(FILES), installed, 'a repetition changes and restarts nothing');
    assert.is.not((await server.try('nbos install --docker')).status, 0);
    assert.is(await server.run(FILES), installed, 'settings that cannot work change nothing');
    assert.match(
      await server.run('nbos install --url https://gpu.example.org:8443'),
      'old settings',
    );
    await server.until('nbos hosts');
    await server.run('nbos install --url https://gpu:8443');
    assert.is.not((await server.try('cat /etc/nbos/key.pem', 'ann')).status, 0);

    const { token } = JSON.parse(await server.run('nbos token add ann --json --quiet'));
    const launched = `echo 'import sys; print("_nbos_gpus" in sys.modules, sys.prefix)' >p.py
      export NBOS_URL=https://gpu:8443 NBOS_TOKEN=${token} NODE_EXTRA_CA_CERTS=/etc/nbos/cert.pem
      nbos run --gpus 1 -- torchrun p.py`;
    assert.match(await server.run(launched, 'ann'), 'True /home/ann/');
    const wait = "open('began', 'w').close()\nwhile not os.path.exists('go'): time.sleep(0.1)";
    const running = cell(
      server,
      token,
      `import os, time\n${wait}\nx = 42; print(os.popen('id -un').read())`,
    );
    await server.until('test -e /home/ann/began');
    const { gateway } = JSON.parse(await server.run('nbos status --json'));
    assert.is(await server.run(`ps -o user= ${gateway.pid}; kill -9 ${gateway.pid}`), 'nbos\n');
    await server.until('nbos hosts');
    await server.run('touch /home/ann/go');
    assert.match(await running, /^ann$/m, 'the cell outlives its gateway');

    await server.run('systemctl kill --signal KILL --kill-who main nbos');
    await server.until('systemctl show -p NRestarts nbos | grep =1; nbos hosts | grep -w up');
    assert.match(await cell(server, token, 'x += 1; print("x is", x)', 1), 'x is 43');

    await server.run(`sed -i '1a "gpusPerUser": 1,' /etc/nbos/site.json`);
    await server.run("echo '# mine' >>/etc/systemd/system/nbos.service");
    const changed = await server.run(FILES);
    assert.match((await server.try('nbos install --url https://gpu:9443')).output, 'your changes');
    await server.run('nbos install; nbos uninstall --dry-run');
    assert.is(await server.run(FILES), changed);

    await server.run('nbos uninstall; grep mine /etc/systemd/system/nbos.service.removed');
    assert.is((await server.try('pgrep -a -u ann,nbos')).output, '');
    await server.run('nbos install');
    assert.match(await cell(server, token, 'print("x is", x)', 2), 'x is 43');
    const record = JSON.parse(await server.run('cat /root/.local/state/nbos/running/*'));
    assert.not.match(await server.run('journalctl'), record.token);

    // The kernel that was just shut down is on its host or already in the store.
    await server.run('nbos uninstall; nbos backup /root/daily --data /var/lib/nbos');
    await server.run('cp -a /var/lib/nbos /root/copy');
    await server.run('rm -r /etc/nbos /var/lib/nbos; userdel nbos');
    const restored = await server.run('nbos restore /root/daily --data /var/lib/nbos');
    assert.match(restored, 'sudo nbos install');
    await server.run('cp -a /root/copy/{hosts,store} /var/lib/nbos; nbos install');
    await server.run('runuser -u nbos cat /etc/nbos/key.pem; test -e /etc/nbos/installed.sha256');
    assert.match(await cell(server, token, 'print("x is", x)', 3), 'x is 43');
  }),
);

testWithPart(test, missingServer, 'nbos up lends the real GPUs of a new system only', () =>
  Server.use({ gpus: 1, driver: 550 }, async (server) => {
    await server.run('useradd -m ann; install -d -o ann /home/ann/work');
    const up = (flags: string): Promise<string> =>
      server.run(
        `cd work; : >../log; nbos up --python /opt/lab/bin/python ${flags} >../log 2>&1 &
        until grep -q Ctrl-C ../log; do kill -0 $!; sleep 0.1; done
        cat ../log; nbos hosts; kill $!; wait`,
        'ann',
      );
    const real = await up('');
    assert.match(real, /1 host with 1 GPU;.*parking.* is off: it needs driver.*not enforced/s);
    assert.not.match(real, /simulated/i);
    for (const flags of ['--data ../old --hosts 2', '--data ../old'])
      assert.match(await up(flags), /2 hosts with 2 simulated GPUs each.*\nh2 .*simulated GPUs/s);
  }),
);

testWithPart(test, missingServer, 'the units of a gateway and of a host run a job', () =>
  Server.use({ gpus: 2 }, async (server) => {
    // As the units' first lines say, except that the host runs its kernels without Docker.
    await server.run(`
      useradd --system --home-dir /var/lib/nbos --shell /usr/sbin/nologin nbos
      install -d -o nbos /data/work /etc/nbos
      cd /etc/nbos; echo {} >options.json
      openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=gpu
      chown nbos key.pem
      cp /opt/notebookos/live/systemd/*.service /etc/systemd/system
      sed -i 's/GATEWAY/gpu/; s#--docker --image [^ ]*#--trust-network --python /opt/lab/bin/python#' \\
        /etc/systemd/system/nbos-agent.service
      systemctl enable --now nbos-gateway`);
    const record = '/var/lib/nbos/.local/state/nbos/running/*';
    await server.until(`grep token ${record}`);
    await server.run(`
      cd /; runuser -u nbos -- nbos keys --data /var/lib/nbos --hosts h1
      cp /var/lib/nbos/keys/hosts/h1.keys /etc/nbos/host.keys
      systemctl enable --now nbos-agent`);
    const { token } = JSON.parse(await server.run(`cat ${record}`));
    const nbos = `cd /data/work; NBOS_URL=https://gpu:8888 NBOS_TOKEN=${token} NODE_EXTRA_CA_CERTS=/etc/nbos/cert.pem nbos`;
    await server.until(`${nbos} hosts | grep 'h1 *up'`);
    assert.match(await server.run(`${nbos} run --gpus 2 -- printenv CUDA_VISIBLE_DEVICES`), '0,1');
    await server.run('systemctl stop nbos-agent nbos-gateway; ! systemctl is-failed "nbos-*"');
  }),
);

test.run();
