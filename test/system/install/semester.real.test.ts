// time-limit: 1200 s
// runs-last
// The neighbour overloads the machine.

import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { cpuShareOf, GREEDY, spinning } from './neighbours.ts';
import { DRIVER_MISMATCH, missingServer, type Person, Server } from './server.ts';

const TOOLS = join(PROJECT_ROOT, '.cache/server-tools');
const missing = missingServer || (existsSync(TOOLS) ? '' : '.ci/install server-tools');
const INSTALL = 'nbos install --python /opt/lab/bin/python';
const CERTBOT = '/etc/letsencrypt/live/gpu';

/** Holds a GPU and shared memory, and is the largest process of the server. Ends at the file `go`. */
const TRAINING = `import os, time, torch
from multiprocessing.shared_memory import SharedMemory
def train(name):
    cache = SharedMemory(create=True, size=9)
    on_gpu = torch.full((1,), 7.).cuda()
    weight = torch.zeros(1, requires_grad=True)
    open(name, 'w').close()
    while not os.path.exists('go') or abs(weight.item() - 3) > 1e-3:
        ((weight - 3) ** 2).backward()
        weight.data -= 0.1 * weight.grad
        weight.grad = None
        time.sleep(0.1)
    print('result', round(weight.item(), 2), on_gpu.cpu().item(), SharedMemory(cache.name).size)
`;

/** Writes a certificate as certbot does: a new version in a closed directory, and links to it. */
function renewal(version: number): string {
  return `(umask 077; mkdir -p ${CERTBOT}; cd ${CERTBOT}
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days ${version * 10} \\
      -subj /CN=version${version} -addext subjectAltName=DNS:gpu \\
      -keyout key${version} -out cert${version}
    ln -sf key${version} key.pem; ln -sf cert${version} cert.pem)`;
}

async function updateLibrary(server: Server): Promise<void> {
  const pidOf = (unit: string) => server.run(`systemctl show --value -p MainPID ${unit}`);
  await server.run('systemd-run -u bystander -p Type=exec sleep infinity');
  const before = [await pidOf('nbos'), await pidOf('bystander')];
  const said = await server.run(`libc=$(realpath /lib/*-linux-gnu/libc.so.6)
    cp $libc $libc.new; mv $libc.new $libc; needrestart -r a -l`);
  assert.match(said, /deferred:.*nbos\.service/s, said);
  assert.is(await pidOf('nbos'), before[0]);
  assert.is.not(await pidOf('bystander'), before[1], 'needrestart restarts other services');
}

async function logInAndOut(server: Server, user: string): Promise<void> {
  await server.run(
    `ssh-keygen -q -N '' -t ed25519 -f ~/.ssh/id_ed25519
    cp .ssh/id_ed25519.pub .ssh/authorized_keys`,
    user,
  );
  const ssh = 'ssh -n -o StrictHostKeyChecking=accept-new localhost';
  assert.match(
    await server.run(`${ssh} 'loginctl list-users; nbos login'`, user),
    '1 users listed',
  );
  await server.until('loginctl list-users | grep "No users"');
}

testWithPart(
  test,
  missing,
  "a training and a job outlast the machine's routine and a neighbour",
  () =>
    Server.use({ gpus: 2 }, async (server) => {
      await server.run(`tar -C ${realpathSync(TOOLS)}/root -c . |
        tar -C / -x --keep-directory-symlink
      id sshd || useradd --system sshd; mkdir -p /run/sshd; ssh-keygen -A
      systemd-run -u logins /usr/sbin/sshd -D -f /dev/null -o UsePAM=yes
      systemctl start systemd-logind
      ${renewal(1)}
      ${INSTALL} --tls-cert ${CERTBOT}/cert.pem --tls-key ${CERTBOT}/key.pem
      systemctl set-property nbos MemoryMax=3G MemorySwapMax=0`);
      const [ann, , max] = (await server.addPeople('ann bob max')) as [Person, Person, Person];
      await server.until('nbos status | grep "Doctor, tls"');
      assert.not.match(await server.ask(ann, 'GET /nbos/status'), 'Doctor');
      // Clients trust a public authority by themselves, but not this test's certificates.
      const trust = `install -m 644 ${CERTBOT}/cert.pem /etc/trusted.pem`;
      await server.run(`${trust}; echo NODE_EXTRA_CA_CERTS=/etc/trusted.pem >/etc/environment`);
      const asBob = (script: string) =>
        server.run(`export $(cat /etc/environment); ${script}`, 'bob');
      const training = server.cell(ann, `${TRAINING}train('began')`);
      await asBob(`nbos login; cat >train.py <<'END'\n${TRAINING}train('began')\nEND`);
      const job = await asBob('nbos run --gpus 1 --detach --json --quiet -- python train.py');
      await server.until('test -e /home/ann/began -a -e /home/bob/began');

      await updateLibrary(server);
      await server.run(`touch ${DRIVER_MISMATCH}`);
      for (const user of ['ann', 'bob']) await logInAndOut(server, user);
      await server.run(`${renewal(2)}; ${trust}`);
      await server.until('openssl s_client -connect gpu:8443 </dev/null | grep version2');
      await server.until('grep -r "version mismatch" /var/lib/nbos/logs');

      // Whether this cell runs or waits, it must not cost the trainings their GPUs.
      void server.cell(max, '# nbos: gpus=2\nprint("ran")', 'b');
      await server.until('test -s max.b');
      await server.cell(ann, spinning(1), 'b');
      await server.cell(max, spinning(9));
      const share = await cpuShareOf(server, 'ann', 'max');
      assert.ok(share > 0.3, `one loop beside a neighbour's nine got the share ${share}`);
      const greedy = server.cell(max, GREEDY);
      await server.until('grep "killed for lack of memory" max.a');

      await server.run('touch /home/{ann,bob,max}/go');
      await greedy;
      assert.match(await training, 'result 3.0 7.0 9');
      assert.not.match(await training, 'lack of memory');
      assert.match(await asBob(`nbos logs --follow ${JSON.parse(job).id}`), 'result 3.0 7.0 9');
    }),
);

testWithPart(test, missingServer, "a user's disk space is shown and freed", () =>
  Server.use({ gpus: 1 }, async (server) => {
    await server.run(INSTALL);
    const [ann, max] = (await server.addPeople('ann max')) as [Person, Person];
    await server.run('echo {} >a.ipynb', 'ann');
    for (let cell = 0; cell < 4; cell++)
      await server.cell(ann, 'import os; x = os.urandom(5_000_000)');
    const close = async (person: Person): Promise<void> => {
      const [{ id }] = JSON.parse(await server.ask(person, 'GET /api/sessions'));
      await server.ask(person, `DELETE /api/sessions/${id}`);
    };
    await close(ann);
    const [{ id, mb }] = JSON.parse(await server.ask(ann, 'GET /nbos/closed'));
    assert.ok(mb >= 5);
    assert.match(await server.run('nbos users; nbos closed'), /closed notebooks.*ann\/a.ipynb/s);
    assert.is(await server.ask(max, 'GET /nbos/closed'), '[]');
    assert.match(await server.ask(max, `DELETE /nbos/closed/${id}`), 'no closed notebook');
    const hasValues = 'find /var/lib/nbos -path "*/blobs/*" -size +1M | grep .';
    await server.run(hasValues);
    await server.run('nbos login; nbos closed --delete ann/a.ipynb', 'ann');
    await server.until(`! ${hasValues}`);

    await server.cell(ann, 'import os; x = os.urandom(5_000_000)');
    await server.run(`${hasValues}; nbos users remove ann`);
    await server.until(`! ${hasValues}`);
  }),
);

test.run();
