// time-limit: 2400 s
// needs-registry

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  startEngines,
  type TestEngine,
  type TestEngines,
} from '../../live/agent/container/engines.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { SECRET } from '../security/checkout.ts';
import { Machines, MISSING, untilSays } from './machines.ts';

/** compose.yaml and the Swarm stack as shipped. They share a file because a build takes minutes. */
const test = suite('Compose and Swarm');
const NBOS = `${process.execPath} ${join(PROJECT_ROOT, 'dist/cli/main.js')}`;
const IN_GATEWAY = 'docker compose exec gateway nbos';
/** Merges the streams inside the container, because Docker does not keep their order. */
const WITH_NOTES = `docker compose exec gateway sh -c 'nbos "$@" 2>&1' sh`;
/** The last release whose kernels had Debian's NumPy 1.24 and IPython 8.5. */
const OLD_RELEASE = 'd17c6638';
/** The name of the kernels' image on sites from before 0.10.0. */
const OLD_NAME = 'notebookos/kernel:compose';
const SHOW_PYTHON = 'import sys; print(*sys.version_info[:2])';
/** A server outside the machines, for kernels to reach. */
const outside = createServer((_, response) => response.end('reached'));
let engines: TestEngines;
let machines: Machines;
let first: TestEngine;
let buildOutput = '';

test.before(async () => {
  if (MISSING !== '') return;
  engines = await startEngines(3, false, false);
  machines = new Machines(engines);
  first = engines.all[0]!;
  outside.listen(0, engines.address);
  for (const name of ['gateway.keys', 'live/swarm/agents.keys', 'live/notes.txt'])
    writeFileSync(join(machines.clone, name), SECRET);
  const online = { build: { network: 'host' } };
  const agent = { environment: { OVERRIDDEN: 'yes' } };
  const services = { setup: online, 'kernel-image': online, agent };
  writeFileSync(join(machines.clone, 'compose.override.yaml'), JSON.stringify({ services }));
  writeFileSync(
    join(machines.clone, '.env'),
    'TZ=Asia/Tokyo\nNBOS_DEBIAN_PACKAGES=bc libglib2.0-0\n',
  );
  const old = execFileSync('git', ['show', `${OLD_RELEASE}:live/image/Dockerfile`], {
    cwd: PROJECT_ROOT,
  });
  mkdirSync(join(engines.folder, 'old'));
  writeFileSync(join(engines.folder, 'old/Dockerfile'), old);
  // As after a clone with the umask 027.
  execFileSync('chmod', ['-R', 'o=', join(machines.clone, 'live/compose')]);
  buildOutput = await machines.build(`docker compose --progress plain build 2>&1
    NBOS_KERNEL_PYTHON=3.11 docker compose build kernel-image
    docker build --network host --build-arg COMPILER= -t ${OLD_NAME} ../old
    docker build --network host -f live/swarm/Dockerfile -t notebookos/nbos:1 .`);
  await machines.boot(first, 'node1');
});

test.after(() => {
  outside.close();
  if (MISSING === '') assert.equal(engines.stop(), []);
});

function live(name: string, body: () => Promise<void>): void {
  testWithPart(test, MISSING, name, body);
}

function sh(command: string, ...words: string[]): Promise<string> {
  return machines.run(first, command, ...words);
}

function until(command: string, wanted: RegExp): Promise<string> {
  return untilSays(() => sh(command), wanted);
}

function cell(notebook: string, code: string, nbos = IN_GATEWAY): Promise<string> {
  return sh(`${nbos} exec --create --wait 3min "$@"`, `server:${notebook}.ipynb`, code);
}

function fetchOutside(): string {
  const url = `http://${engines.address}:${(outside.address() as AddressInfo).port}`;
  return `import urllib.request; print(urllib.request.urlopen('${url}').read().decode())`;
}

function privatePath(path: string): string {
  return join(machines.srv, 'nbos/private', path);
}

function makeCertificate(folder: string): Promise<string> {
  return sh(`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=nbos -keyout ${folder}/tls.key \
    -addext subjectAltName=IP:${first.address} -out ${folder}/tls.crt
    chown 1000 ${folder}/tls.key`);
}

async function composeUp(flags = ''): Promise<void> {
  await sh(`docker compose up -d ${flags}`);
  await until(`${IN_GATEWAY} hosts`, /h1 +up/);
}

/** Starts a cell that sets `steps` to 7, and then runs until it is interrupted. */
async function startTraining(notebook: string, nbos: string, setUp = ''): Promise<void> {
  const code = `${setUp}\nimport time; steps = 7; print('trains', flush=True); time.sleep(3600)`;
  await sh(`${nbos} exec --create --wait 1s "$@" || [ $? = 75 ]`, `server:${notebook}.ipynb`, code);
  await until(`${nbos} logs ${notebook}.ipynb`, /^trains/m);
}

/** The shell block of the manual that contains this text. */
function commandsOfManual(text: string, page = 'compose.md'): string {
  const blocks = readFileSync(join(PROJECT_ROOT, 'docs', page), 'utf8').matchAll(
    /```sh\n(.*?)```/gs,
  );
  return [...blocks].find(([block]) => block.includes(text))![1]!;
}

function restartWith(settings: object): Promise<string> {
  const file = privatePath('config/site.json');
  const site = JSON.parse(readFileSync(file, 'utf8'));
  const gateway = { listen: site.gateway.listen, ...settings };
  writeFileSync(file, JSON.stringify({ ...site, gateway }));
  return sh('docker compose --profile monitoring down; docker compose up -d || echo failed');
}

/** The user and capabilities of the gateway's process. */
function gatewayStatus(): Promise<string> {
  return sh(
    `cat /proc/$(docker top nbos-gateway-1 -o pid,args | awk '$2 == "node" { print $1; exit }')/status`,
  );
}

async function assertOnlyLoopback(): Promise<void> {
  const addresses = await sh(`ss -Hltn | awk '{ sub(/:[0-9]+$/, "", $4); print $4 }' | sort -u`);
  assert.is(addresses, '127.0.0.1');
}

async function untilScraped(): Promise<void> {
  await sh('docker compose --profile monitoring up -d prometheus');
  await until('curl -s 127.0.0.1:9090/api/v1/targets', /"health":"up"/);
}

live('Compose builds with BuildKit', async () => {
  assert.match(buildOutput, /^#\d+ .*load build definition from Dockerfile/m);
});

live('the image has no compiler, and none of the keys that lie in the clone', async () => {
  const search = `command -v cc; grep -rl ${SECRET} /opt; echo none`;
  assert.is(await sh('docker run --rm --entrypoint sh notebookos/nbos:1 -c "$1"', search), 'none');
});

live('Compose logs a link that signs in one browser, and no lasting token', async () => {
  await composeUp('--build');
  const link = await until('docker compose logs gateway', /http:\S+token=\w+/);
  const open = (jar: string) =>
    sh(`curl -sL -c ../${jar} -H 'Sec-Fetch-Mode: navigate' "$1"`, link);
  assert.match(await open('first'), 'jupyter-config-data');
  assert.not.match(await open('second'), 'jupyter-config-data');
  const token = readFileSync(privatePath('secrets/gateway/token'), 'utf8');
  assert.match(await sh(`${IN_GATEWAY} connect`), token);
  assert.not.match(await sh('docker compose logs; docker inspect $(docker compose ps -aq)'), token);
  assert.is(statSync(privatePath('')).mode & 0o777, 0o700);
  await assertOnlyLoopback();
});

live("a user's kernel has a network, and its home and variables outlast down and up", async () => {
  const [, token] = /token=(\w+)/.exec(await sh(`${IN_GATEWAY} users add ann`))!;
  const ann = `NBOS_TOKEN=${token} docker compose exec -e NBOS_TOKEN gateway nbos`;
  const asAnn = (code: string) => cell('ann/work', code, ann);
  assert.is(await asAnn(fetchOutside()), 'reached');
  await asAnn('!echo kept > ~/note');
  await until(`find ${privatePath('store')} -type f`, /./);
  const sum = await asAnn('import os, zlib; large = os.urandom(200_000_000); zlib.crc32(large)');
  await sh('docker compose down');
  assert.is(await sh('docker ps -aq'), '');
  await composeUp();
  assert.is(await asAnn('zlib.crc32(large)'), sum);
  assert.is(await asAnn('!cat ~/note'), 'kept');
  assert.ok(existsSync(join(machines.srv, 'nbos/notebooks/ann/note')));
});

live("a restart keeps a running cell's progress, and says so under the next cell", async () => {
  await startTraining('long', IN_GATEWAY);
  await sh('docker compose down');
  await composeUp();
  const said = await cell('long', 'steps', WITH_NOTES);
  assert.match(said, /did not finish.*\n7$/s, said);
});

live("a restart of Docker keeps a running cell's progress and a finished cell's 1 GB", async () => {
  await cell('finished', 'import numpy');
  await startTraining('running', IN_GATEWAY, 'import numpy; model = numpy.ones(25_000_000)');
  await cell('finished', 'data = numpy.ones(125_000_000)');
  await machines.shutDown(first);
  assert.equal(first.forcedStops, []);
  await machines.boot(first, 'node1');
  await until(`${IN_GATEWAY} hosts`, /h1 +up/);
  const progress = await cell('running', 'steps, int(model.sum())', WITH_NOTES);
  assert.match(progress, /its server was stopped.*\n\(7, 25000000\)$/s, progress);
  assert.is(await cell('finished', 'int(data.sum())'), '125000000');
  await sh(`${IN_GATEWAY} shutdown --delete server:finished.ipynb`);
});

live(
  'pandas needs no other NumPy, and kernels get the packages and time zone of .env',
  async () => {
    await cell('pandas', 'import numpy');
    assert.not.match(await cell('pandas', '%pip install pandas'), /Installing|Collecting|ERROR/);
    await cell('pandas', 'import pandas');
    assert.match(await cell('pandas', 'pandas.Series([1, 2]).plot()'), '<Axes');
    assert.is(await cell('pandas', '!echo 6*7 | bc'), '42');
    assert.is(await cell('pandas', "import time; print(time.strftime('%Z'))"), 'JST');
  },
);

live(
  'a site of 0.7.0 keeps its image until .env names a Python, and its variables open',
  async () => {
    assert.is(await cell('pandas', SHOW_PYTHON), '3 15');
    await sh(`docker compose down
    sed -i 's#${OLD_NAME}-3.15#${OLD_NAME}#' ${privatePath('config/site.json')}`);
    await composeUp();
    const saving = `import collections, warnings, numpy as np
class Model:
    def __init__(self): self.weights = np.arange(1_000_000, dtype='float32').reshape(1000, 1000)
    def total(self): return int(self.weights[:2, :2].sum())
def double(x): return np.multiply(x, 2)
model = Model(); row = model.weights[1]; mean = np.float64(1.5); norm = np.linalg.norm
table = np.array([(1, 'a')], dtype=[('n', 'i4'), ('s', 'U1')]); day = np.datetime64('2020-01-02')
masked = np.ma.array([1, 2], mask=[0, 1]); counts = collections.Counter('aab')
rng = np.random.default_rng(1); rng.random(); legacy = np.random.RandomState(1); np.random.seed(2)
warnings.filterwarnings('ignore', 'noise'); np.set_printoptions(precision=2)
np.seterr(divide='ignore')
print(np.__version__)`;
    assert.match(await cell('old', saving), /^1\.24\./);
    await sh('docker compose down');
    await composeUp('--build');
    assert.match(await cell('old', 'print(np.__version__)'), /^1\.24\./);
    assert.match(await sh('docker compose logs setup'), 'put NBOS_KERNEL_PYTHON=3.11 into .env');
    await sh('echo NBOS_KERNEL_PYTHON=3.11 >> .env; docker compose down');
    await composeUp('--build');
    const reading = `row[0] += 1; warnings.warn('noise')
print(np.__version__[0], model.total(), double(mean), norm([3, 4]), table['s'][0], day,
      masked.sum(), counts['a'], *(f'{each.random():.4f}' for each in (rng, legacy, np.random)),
      np.array([1, 1]) / [3, 0])`;
    const stopped = await cell('old', reading, WITH_NOTES).catch(({ message }) => message);
    assert.match(stopped, /^StateChanged: .*\n- The version of numpy was 1\.24/ms);
    assert.is(
      await cell('old', reading, WITH_NOTES),
      '2 2003 3.0 5.0 a 2020-01-02 1 2 0.9505 0.4170 0.4360 [0.33  inf]',
    );
    await sh('echo NBOS_KERNEL_PYTHON=3.15 >> .env; docker compose down');
    await composeUp('--build');
    assert.is(await cell('new', SHOW_PYTHON), '3 15');
  },
);

live("the doctor checks the agent's machine, and `nbos` in a kernel says what to use", async () => {
  assert.match(await sh('docker compose run --rm doctor'), /notebookos\/kernel:compose/);
  assert.match(await sh(`${IN_GATEWAY} doctor 2>&1 || true`), 'docker compose run --rm doctor');
  assert.match(await cell('long', '!nbos status'), /Run as a job/);
});

live('the doctor looks for data sets on the machine, not in its own container', async () => {
  const file = privatePath('config/site.json');
  const before = readFileSync(file, 'utf8');
  mkdirSync(join(machines.srv, 'images'));
  mkdirSync(join(machines.srv, 'closed'), { mode: 0o700 });
  const datasets = {
    images: { path: '/srv/images' },
    closed: { path: '/srv/closed' },
    // Only the doctor's own image has this directory.
    absent: { path: '/opt/notebookos/dist' },
  };
  writeFileSync(file, JSON.stringify({ ...JSON.parse(before), datasets }));
  const said = await sh('docker compose run --rm doctor --quick || true');
  writeFileSync(file, before);
  assert.match(said, /^ok .*images: \/srv\/images$/m);
  assert.match(said, /^problem .*closed: .*kernels cannot read it/im);
  assert.match(said, /^problem .*absent: .*ENOENT/im);
  assert.is(await sh('docker ps -aqf name=^nbos-doctor-'), '');
});

live('the site returns by itself after a power cut', async () => {
  await cell('early', 'x = 42');
  await until(`${IN_GATEWAY} status`, /early\.ipynb.* saved/);
  first.kill();
  await machines.boot(first, 'node1');
  await until(`${IN_GATEWAY} hosts`, /h1 +up/);
  assert.is(await cell('early', 'x'), '42');
});

live("one switch lends the GPU, and the image's library asks for room on it", async () => {
  assert.match(await sh(`${IN_GATEWAY} hosts`), '0 of 0');
  await sh(commandsOfManual('gpus.yaml'));
  await until(`${IN_GATEWAY} hosts`, /0 of 1.*parking works/);
  const inAgent = (command: string) =>
    sh('docker compose exec agent sh -c "$1" 2>&1 || true', command);
  assert.is(await inAgent('echo $OVERRIDDEN'), 'yes');
  assert.is(await inAgent('getent passwd'), await sh('cat /etc/passwd'));
  // No driver is behind the pretend device file. A cgroup would say "Operation not permitted".
  assert.match(await inAgent('cat /dev/nvidia0'), 'No such device');
  const runtime = join(engines.folder, 'node1-gpus/lib/libcudart.so.13');
  const start = `import ctypes, tiny; ctypes.CDLL('${runtime}')`;
  await cell('idle', `${start}; tiny.malloc(2000)`);
  await cell('newcomer', `${start}; tiny.malloc(100)`);
  assert.not.match(await sh(`${IN_GATEWAY} status`), /parked|never shared|not enforced|compiler/);
  await cell('newcomer', 'tiny.malloc(2100)');
  await until(`${IN_GATEWAY} status`, /parked.*idle\.ipynb/);
  await cell('early', '%gpus 1\nimport tiny; tiny.step()');
});

live('a restart of Docker keeps the progress of a suspended cell too', async () => {
  const names = ['first', 'second'];
  const hint = '# nbos: gpus=1';
  await startTraining('first', IN_GATEWAY, `${hint} background\nimport tiny; tiny.load(100)`);
  await startTraining('second', IN_GATEWAY, `${hint}\nimport tiny; tiny.load(100)`);
  await until(`${IN_GATEWAY} status`, /1 suspended/);
  await machines.shutDown(first);
  assert.equal(first.forcedStops, []);
  await machines.boot(first, 'node1');
  await until(`${IN_GATEWAY} hosts`, /h1 +up/);
  for (const name of names) {
    const said = await cell(name, 'steps', WITH_NOTES);
    assert.match(said, /its server was stopped.*\n7$/s, said);
  }
});

live("the doctor's report outlasts its container, and finds NVIDIA's hook", async () => {
  await sh('docker compose stop agent');
  const doctor = 'docker compose run --rm doctor --gpu --report';
  assert.match(await sh(`${doctor} /tmp/lost.txt 2>&1 || true`), 'deleted with it');
  const said = await sh(`${doctor} gpu-report.txt 2>&1 || true`);
  const { checks, steps } = JSON.parse(
    readFileSync(join(machines.clone, 'gpu-report.txt'), 'utf8'),
  );
  const gpus = checks.find(({ check }: { check: string }) => check === 'gpus');
  assert.is(gpus.level, 'ok', said);
  assert.match(gpus.found, 'by nvidia-container-runtime-hook');
  assert.ok(steps.length > 0, said);
  await composeUp();
});

live('the monitoring profile scrapes the site, and all that it mounts exists', async () => {
  await untilScraped();
  await assertOnlyLoopback();
  const { services } = JSON.parse(
    await sh('docker compose --profile monitoring config --format json'),
  );
  const recipe = readFileSync(join(PROJECT_ROOT, 'live/monitoring/compose.yml'), 'utf8');
  for (const name of ['prometheus', 'alertmanager', 'loki', 'collector', 'grafana']) {
    assert.match(recipe, `image: ${services[name].image}\n`);
    for (const { type, source } of services[name].volumes)
      if (type === 'bind') assert.ok(existsSync(source.replace(/^\/srv/, machines.srv)), source);
  }
});

live('other machines are served only with a certificate, and monitoring follows', async () => {
  assert.match(await gatewayStatus(), /^Uid:\t1000\t1000\t1000.*^CapPrm:\t0+$/ms);
  await sh('echo NBOS_PORT=443 >> .env');
  assert.match(await restartWith({ host: '0.0.0.0' }), /failed$/);
  await until('docker compose logs gateway', /bind-insecure/);
  await makeCertificate(privatePath('config'));
  const url = `https://${first.address}`;
  await restartWith({ host: '0.0.0.0', url, tlsCert: 'tls.crt', tlsKey: 'tls.key' });
  await until(`${IN_GATEWAY} hosts`, /h1 +up/);
  assert.match(await sh('docker compose logs gateway'), `${url}/lab?token=`);
  await machines.run(
    engines.all[1]!,
    `curl -fs --cacert ${privatePath('config/tls.crt')} ${url}/healthz`,
  );
  await untilScraped();
  assert.match(await gatewayStatus(), /^Uid:\t1000\t1000\t1000.*^CapPrm:\t0+400$/ms);
});

live('a site that still serves other machines keeps a deleted certificate', async () => {
  await restartWith({ host: '0.0.0.0', url: `https://${first.address}` });
  await until(`${IN_GATEWAY} hosts`, /h1 +up/);
  await untilScraped();
});

live('without the certificate, a proxy in a container reaches the site', async () => {
  await sh('echo NBOS_PORT=8888 >> .env');
  await restartWith({ host: '172.17.0.1', url: 'https://gpu.example.org', behindProxy: true });
  await until(`${IN_GATEWAY} hosts`, /h1 +up/);
  await sh(`docker run --rm ${OLD_NAME}-3.15 curl -fsS http://172.17.0.1:8888/healthz`);
  await untilScraped();
});

function stackVariables(): string {
  return `export NBOS_SECRETS=${engines.folder}/secrets NBOS_KERNEL_IMAGE=notebookos/kernel:2 NBOS_GPUS=1 NBOS_PLACE='node.hostname == node1'`;
}

/** The command `nbos` of the Swarm's administrator. */
function onSwarm(): string {
  const secrets = 'NBOS_TOKEN=$(cat ../secrets/token) NODE_EXTRA_CA_CERTS=../secrets/tls.crt';
  return `${secrets} NBOS_URL=https://${first.address}:8888 ${NBOS}`;
}

live('on a Swarm of three nodes, a kernel has three replicas, a network and a store', async () => {
  await sh('docker compose --profile monitoring down');
  await machines.shutDown(first);
  await machines.boot(first, 'node1', { hasRuntime: true });
  await sh('docker swarm init --advertise-addr eth0');
  const token = await sh('docker swarm join-token -q worker');
  for (const [at, node] of engines.all.slice(1).entries()) {
    await machines.boot(node, `node${at + 2}`, { hasRuntime: true });
    await machines.run(node, `docker swarm join --token ${token} ${first.address}`);
  }
  const secrets = join(engines.folder, 'secrets');
  mkdirSync(secrets);
  await makeCertificate(secrets);
  await sh(`${stackVariables()}
    ${NBOS} keys --data "$NBOS_SECRETS" --out "$NBOS_SECRETS"
    openssl rand -hex 24 > "$NBOS_SECRETS"/token
    install -d -o 1000 -g 1000 ${machines.srv}/notebooks
    docker stack deploy --resolve-image never -c live/swarm/stack.yaml nbos`);
  await until(`${onSwarm()} hosts`, /(node\d +up.*parking works.*\n?){3}/);
  assert.is(await cell('a', fetchOutside(), onSwarm()), 'reached');
  await until(`${onSwarm()} status`, /a\.ipynb.*(node\d\*? ){3}/);
  await until('docker exec $(docker ps -qf name=nbos_store) redis-cli dbsize', /^[1-9]/);
});

live("the Swarm's agents lend whole GPUs and say so, and each newcomer gets one", async () => {
  assert.match(await sh(`${onSwarm()} hosts`), /(never shared: processes of containers.*){3}/s);
  for (const name of ['a', 'b', 'c', 'd'])
    await cell(name, 'import tiny; tiny.load(2200)', onSwarm());
  await until(`${onSwarm()} status`, /(node\d:0 .*\.ipynb.*\n){3}parked/);
});

live("an update of the Swarm's agents keeps a running cell's progress", async () => {
  await startTraining('training', onSwarm());
  await sh('docker service update --detach --force nbos_agent');
  const replaced = `docker service ps nbos_agent -f desired-state=shutdown --format '{{.Node}}' |
    sort -u | wc -l`;
  for (const nodes of [/[1-9]/, /[2-9]/, /[3-9]/]) await until(replaced, nodes);
  await until("docker service inspect -f '{{.UpdateStatus.State}}' nbos_agent", /completed/);
  await until(`${onSwarm()} hosts`, /(node\d +up.*\n?){3}/);
  assert.is(await cell('training', 'steps', onSwarm()), '7');
});

live('the Swarm takes a renewed certificate as the manual says', async () => {
  mkdirSync(join(engines.folder, 'renewed'));
  await makeCertificate(join(engines.folder, 'renewed'));
  const commands = commandsOfManual('docker secret rm', 'deploying.md')
    .replaceAll('NEW.', '../renewed/tls.')
    .replace('stack deploy', '$& --resolve-image never');
  await sh(`${stackVariables()}\n${commands}`);
  await until(`${onSwarm()} hosts`, /(node\d +up.*\n?){3}/);
  assert.is(await cell('training', 'steps', onSwarm()), '7');
});

live('variables outlast the node that ran their cell', async () => {
  const row = await until(`${onSwarm()} status`, /\w\.ipynb .*node3\*/);
  const name = row[0]!;
  await cell(name, 'x = 42', onSwarm());
  await until(`${onSwarm()} status`, new RegExp(`${name}\\.ipynb .*node3\\*.* saved`));
  engines.all[2]!.kill();
  await until(`${onSwarm()} hosts`, /node3 +down/);
  assert.is(await cell(name, 'x', onSwarm()), '42');
});

test.run();
