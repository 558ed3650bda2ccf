// time-limit: 2400 s

import { spawnSync } from 'node:child_process';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SystemStatus } from '../../../live/protocol/api/admin-types.ts';
import { missingEngines } from '../../live/agent/container/engines.ts';
import { eventually } from '../../live/protocol/wire/eventually.ts';
import { missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { Department } from './department.ts';
import { Monitoring } from './monitoring.ts';
import { replayFromPage } from './page-replay.ts';
import { missingServer, type Person, Server, SHARE_FILES } from './server.ts';

const missingPrometheus = spawnSync('prometheus', ['--version']).error
  ? 'there is no prometheus (Debian: prometheus)'
  : '';
const WAIT_MS = 200_000;
const OPEN_PORTS = "ss -Hltn | awk '$4 !~ /^127/ { print $4 }' | sort | xargs";
const DOWNLOAD = `import pathlib; x = bytes(5_000_000)
weights = pathlib.Path.home() / '.cache/weights'
weights.parent.mkdir(exist_ok=True); weights.write_text('42')`;
const RECALL = "print(len(x), (pathlib.Path.home() / '.cache/weights').read_text())";

async function statusOf(first: Server): Promise<SystemStatus> {
  return JSON.parse(await first.run('nbos status --json'));
}

async function checkWorkplace(first: Server, ann: Person): Promise<void> {
  const tools = await first.cell(
    ann,
    `%%bash
    set -e; python -V; curl -V; nano -V; tmux new-session -d true; echo KEY=1 >~/.env
    git init -q /home/shared/course; cd /home/shared/course
    echo '{"cells": [{"cell_type": "markdown", "metadata": {}, "source": "Week one"}], "metadata": {}, "nbformat": 4, "nbformat_minor": 4}' >week.ipynb
    git add .; git -c user.name=a -c user.email=a@example.org commit -qm first
    cd; gitpuller /home/shared/course master course
    curl -sk -o /dev/null -w 'reached %{http_code}' https://192.0.2.1:8443/healthz`,
  );
  assert.match(tools, 'reached 200');
  assert.match(await first.ask(ann, 'GET /nbconvert/html/ann/course/week.ipynb'), 'Week one');
  assert.match(await first.ask(ann, 'GET /api/contents/ann/.env'), 'KEY=1');
  assert.match(
    await first.cell(ann, 'import socket; socket.create_server(("", 700))'),
    'PermissionError',
  );
}

async function grow(first: Server, others: Record<'gpu2' | 'gpu3', Server>): Promise<void> {
  await first.connect(...Object.values(others));
  for (const each of [first, ...Object.values(others)]) await each.run(SHARE_FILES);
  const installed = await first.run(
    'sudo nbos install --docker --url https://gpu.example.org:8443',
  );
  assert.match(installed, /Kernels cannot reach each other.*the internet/s);
  assert.match(installed, 'C compiler');
  const monitoring = await Monitoring.start(first);
  const [ann, bob] = (await first.addPeople('ann bob')) as [Person, Person];
  await first.cell(ann, DOWNLOAD);
  await checkWorkplace(first, ann);
  const training = first.cell(bob, "import tiny; tiny.train_until('enough'); print('finished')");
  await first.until('grep training bob.a');
  const before = await statusOf(first);
  assert.is(await first.run(OPEN_PORTS), '0.0.0.0:8443\n');

  const invite = /another GPU server: (.*)/.exec(installed)![1]!;
  const join = (await first.run(invite)).trim().split('\n').at(-1)!;
  for (const [id, server] of Object.entries(others)) {
    assert.match(await server.run(join), 'made the Docker network nbos');
    await first.until(`nbos hosts | grep "${id} *up"`);
    assert.is(await server.run(OPEN_PORTS), '0.0.0.0:7401\n');
  }
  assert.is(await first.run(OPEN_PORTS), '0.0.0.0:7400 0.0.0.0:7401 0.0.0.0:8443\n');
  const after = await statusOf(first);
  assert.is(after.hosts.map(({ id, gpus }) => `${id} ${gpus}`).join(), 'h1 1,gpu2 2,gpu3 3');
  assert.is(after.gateway.pid, before.gateway.pid, 'nothing was restarted');
  await first.run('touch /home/bob/enough');
  assert.match(await training, /^training\nfinished$/m);

  await replayFromPage(first);
  await monitoring.checkPanels();
  await monitoring.hasSeen('count(count by (host, gpu) (nbos_gpu_memory_bytes)) == 6');
  await monitoring.hasSeen('nbos_user_gpu_memory_bytes{user="bob"} > 0');
  // Alerts about disks and load depend on the machine that runs the test.
  assert.equal(
    (await monitoring.firedAlerts()).filter((name) => !/Disk|LoopLate/.test(name)),
    [],
  );

  const annsKernel = async () =>
    (await statusOf(first)).kernels.find(({ path }) => path === 'ann/a.ipynb')!;
  // Only gpu3 has three GPUs, so the notebook loses the host of its last cell at least once.
  for (const [id, server] of Object.entries(others).reverse()) {
    await eventually(async () => {
      const { replicas } = await annsKernel();
      return replicas.filter(({ role }) => role === 'leader' || role === 'follower').length === 3;
    }, WAIT_MS);
    assert.match(await first.cell(ann, `# nbos: gpus=3\n${RECALL}`), '5000000 42');
    await server.run('ip link set lab down');
    await first.until(`nbos hosts | grep "${id} *down"`);
    assert.match(await first.cell(bob, 'print(6 * 7)', `without-${id}`), /^42$/m);
    assert.match(await first.cell(ann, RECALL), '5000000 42');
    await monitoring.hasSeen(`ALERTS{alertname="NbosHostLost",host="${id}"}`);
    await server.run('ip link set lab up');
    await first.until(`nbos hosts | grep "${id} *up"`);
    await monitoring.checkLogOf(id, server);
  }
  await liveASemester(new Department(first, others, ann));
}

async function liveASemester(department: Department): Promise<void> {
  const { first, gpu3 } = department;
  const [cy] = (await first.addPeople('cy')) as [Person];
  assert.match(await first.cell(cy, '# nbos: gpus=3\n!whoami'), /^cy/m);
  await department.closesAPort();
  await department.losesItsNetwork();
  await department.losesPower();

  await first.run('sudo nbos hosts drain gpu3 --wait 5min');
  await gpu3.run(`systemctl stop nbos; docker system prune --force
    if docker network inspect nbos; then exit 1; fi; systemctl start nbos`);
  await first.until('sudo nbos hosts enable gpu3; nbos hosts | grep "gpu3 *up"');
  await department.annWorks('# nbos: gpus=3');
  const mtu = `--format '{{index .Options "com.docker.network.driver.mtu"}}'`;
  assert.match(await gpu3.run(`docker network inspect ${mtu} bridge nbos`), /^(\d+)\n\1\n$/);
  const limit = await first.cell(cy, '!ulimit -n');
  assert.ok(Number(/^\d+/m.exec(limit)) > 1_024, limit);

  await department.removesAServer();
}

testWithPart(
  test,
  missingServer || missingEngines || missingChromium || missingPrometheus,
  'a Docker site grows to three unequal servers during a training, is monitored, replays a trace, and lives a semester',
  () => {
    const shape = { hasDocker: true, lacksCompiler: true, mounted: scratchFolder() };
    return Server.use({ ...shape, gpus: 1 }, (first) =>
      Server.use({ ...shape, name: 'gpu2', gpus: 2, gpuMb: 4_096 }, (gpu2) =>
        Server.use({ ...shape, name: 'gpu3', gpus: 3, gpuMb: 16_384 }, (gpu3) =>
          grow(first, { gpu2, gpu3 }),
        ),
      ),
    );
  },
);

test.run();
