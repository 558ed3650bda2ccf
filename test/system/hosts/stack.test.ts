import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { works } from '../../cli/live/run-nbos.ts';
import { PROJECT_ROOT, skipAloud, testWithPart } from '../../support/skip.ts';
import { missingModule } from '../e2e/parts.ts';

/** The file by which a Docker Swarm runs a gateway and agents. */
const test = suite('stack');
const READ = 'import json, sys, yaml; print(json.dumps(yaml.safe_load(open(sys.argv[1]))))';
const read = spawnSync('python3', ['-c', READ, join(PROJECT_ROOT, 'live/swarm/stack.yaml')], {
  encoding: 'utf8',
});
const missing = missingModule('yaml', 'pyyaml');

interface Service {
  user?: string;
  command: string[];
  environment: Record<string, string>;
  hostname?: string;
  secrets: string[];
  volumes: string[];
  networks: string[];
  deploy: Record<string, unknown>;
}

interface Stack {
  services: { gateway: Service; second: Service; agent: Service };
  networks: Record<string, unknown>;
  volumes: Record<string, unknown>;
  secrets: Record<string, { file: string }>;
}

function stack(): Stack {
  assert.is(read.status, 0, read.stderr);
  return JSON.parse(read.stdout);
}

testWithPart(
  test,
  missing,
  'every option in the Swarm stack file appears in the help of its command',
  async () => {
    const { gateway, agent } = stack().services;
    for (const { command } of [gateway, agent]) {
      const help = await works([command[0]!, '--help'], process.env);
      for (const word of command.slice(1)) {
        const [option] = word.split('=');
        assert.match(help, new RegExp(`^\\s+${option}\\s`, 'm'), word);
      }
    }
  },
);

testWithPart(
  test,
  missing,
  'stack services use only declared networks, volumes and secrets',
  () => {
    const { services, networks, secrets, volumes } = stack();
    for (const { command, environment = {}, secrets: own = [], ...service } of Object.values(
      services,
    )) {
      for (const name of service.networks) assert.ok(name in networks, name);
      for (const name of own) assert.ok(name in secrets, name);
      const words = [...command, ...Object.values(environment)].join(' ');
      const used = [...words.matchAll(/\/run\/secrets\/([\w.]+)/g)].map((found) => found[1]);
      assert.equal(used.sort(), own.toSorted());
      for (const volume of service.volumes)
        assert.ok(volume.startsWith('/') || volume.split(':')[0]! in volumes, volume);
    }
    for (const [name, { file }] of Object.entries(secrets)) assert.ok(file.endsWith(`/${name}`));
  },
);

testWithPart(test, missing, 'agents run on all nodes, under the same paths as the engine', () => {
  const { agent, gateway } = stack().services;
  assert.is(agent.deploy['mode'], 'global');
  assert.equal((agent.deploy['update_config'] as { parallelism: number }).parallelism, 1);
  assert.is(agent.hostname, '{{.Node.Hostname}}');
  for (const volume of agent.volumes) {
    const [from, to] = volume.split(':');
    assert.is(from, to);
  }
  const bound = agent.volumes.map((volume) => volume.split(':')[1]!);
  for (const option of ['--data=', '--workspace=']) {
    const path = agent.command.find((word) => word.startsWith(option))!.slice(option.length);
    assert.ok(bound.includes(path), path);
  }
  assert.ok(bound.includes(agent.environment['XDG_RUNTIME_DIR']!));
  const workspaces = [agent, gateway].map(({ command }) =>
    command.find((word) => word.startsWith('--workspace=')),
  );
  assert.is(workspaces[0], workspaces[1]);
});

testWithPart(test, missing, 'the gateway is the user of kernels, and may write its volume', () => {
  const { agent, gateway } = stack().services;
  assert.match(gateway.user!, /^[1-9]\d*:[1-9]\d*$/);
  assert.ok(agent.command.includes(`--container-user=${gateway.user}`));
  const [uid, gid] = gateway.user!.split(':');
  const data = gateway.volumes.find((volume) => volume.startsWith('gateway:'))!.split(':')[1];
  const dockerfile = readFileSync(join(PROJECT_ROOT, 'live/swarm/Dockerfile'), 'utf8');
  assert.match(dockerfile, new RegExp(`^RUN install -d -o ${uid} -g ${gid} ${data}$`, 'm'));
});

testWithPart(
  test,
  missing,
  'the second gateway of the stack mirrors the first, and has no replicas by default',
  () => {
    const { agent, gateway, second } = stack().services;
    const { replicas, placement, ...place } = second.deploy;
    // Each has a node of its own, because its volume is there.
    assert.match(JSON.stringify(placement), /\$\{NBOS_SECOND_PLACE:-/);
    assert.match(JSON.stringify(gateway.deploy['placement']), /\$\{NBOS_PLACE:-/);
    assert.match(String(replicas), /^\$\{NBOS_SECOND:-0\}$/);
    assert.equal(
      { ...second, deploy: { ...place, replicas: 1, placement: gateway.deploy['placement'] } },
      gateway,
    );
    assert.match(gateway.command.join(' '), /--voters=\$\{NBOS_VOTERS:-none\}/);
    assert.match(agent.command.join(' '), /--join=\$\{NBOS_JOIN:-tcp:\/\/gateway:7400\}/);
  },
);

testWithPart(
  test,
  missing,
  'agents can ask for the GPUs of their node, and are given no number',
  () => {
    const { agent } = stack().services;
    assert.is(agent.environment['NVIDIA_VISIBLE_DEVICES'], 'all');
    assert.match(agent.environment['NVIDIA_DRIVER_CAPABILITIES']!, /\butility\b/);
    assert.not.ok(agent.command.some((word) => word.startsWith('--gpu')));
  },
);

const PROGRAM = join(PROJECT_ROOT, 'dist/cli/main.js');
const USER = { uid: 1000, gid: 1000 };
const START = 'the gateway serves as that user, and tells when it cannot save files';
const canStart =
  spawnSync('test', ['-r', PROGRAM, '-a', '-x', process.execPath], USER).status === 0;

/** The gateway's words with places of this machine for those of its container. */
async function placed(words: readonly string[], folder: string): Promise<string[]> {
  const places: Record<string, string> = {
    data: join(folder, 'data'),
    keys: join(folder, 'gateway.keys'),
    workspace: join(folder, 'files'),
    listen: `127.0.0.1:${await findFreePort()}`,
    host: '127.0.0.1',
    port: '0',
    hosts: '16',
    'gpus-per-host': '0',
    voters: 'none',
  };
  const plain = words.filter((word) => !word.startsWith('--tls-'));
  return plain.map((word) =>
    word.replace(/^--([\w-]+)=.*/, (_, name) => `--${name}=${places[name]}`),
  );
}

async function startsAsUser(): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-stack-'));
  try {
    chmodSync(folder, 0o755);
    await works(['keys', '--data', join(folder, 'made'), '--out', folder], process.env);
    writeFileSync(join(folder, 'token'), 'a'.repeat(48));
    for (const name of ['data', 'files']) mkdirSync(join(folder, name));
    for (const name of ['data', 'gateway.keys']) chownSync(join(folder, name), 1000, 1000);
    const words = await placed(stack().services.gateway.command, folder);
    const places = { HOME: '/', XDG_STATE_HOME: join(folder, 'data/state') };
    const child = spawn(process.execPath, [PROGRAM, ...words], {
      ...USER,
      cwd: '/',
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { PATH: process.env['PATH'], ...places, NBOS_TOKEN_FILE: join(folder, 'token') },
    });
    const errors = text(child.stderr!);
    const ended = once(child, 'exit');
    const [said] = await Promise.race([once(child.stdout!, 'data'), ended]);
    child.kill('SIGTERM');
    await ended;
    assert.match(String(said), /^ready http:/, await errors);
    assert.match(await errors, /cannot save files: the gateway runs as 1000:1000/);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

if (missing === '' && canStart) test(START, startsAsUser);
else
  skipAloud(
    test,
    START,
    missing || 'user 1000 cannot be had, or may not read this checkout or run this Node',
  );

test.run();
