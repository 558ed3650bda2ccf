import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener, type Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../../core/errors.ts';
import { KERNEL_ARGV } from '../../../../live/agent/container/container-constants.ts';
import { containerCreateOptions } from '../../../../live/agent/container/container-create-options.ts';
import { demuxDockerLog } from '../../../../live/agent/container/container-exit.ts';
import { buildContainerLaunch } from '../../../../live/agent/container/container-launch.ts';
import { withDefaultLimits } from '../../../../live/agent/container/default-limits.ts';
import {
  createEngineClient,
  engineErrorStatus,
} from '../../../../live/agent/container/engine-client.ts';
import { createContainerKernelFactory } from '../../../../live/agent/container/kernel-factory.ts';
import { seccompProfile } from '../../../../live/agent/container/seccomp.ts';
import {
  maskingMountsOf,
  parseContainerUser,
  workspaceMountOf,
} from '../../../../live/agent/container/workspace-mount.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbe-'));
const servers: Server[] = [];

/** Something that listens where an engine would; its address. */
async function listening(answer: RequestListener): Promise<string> {
  const socket = join(folder, `${servers.length}.sock`);
  const server = createServer(answer);
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(socket, resolve));
  return `unix://${socket}`;
}

async function failureOf(failing: Promise<unknown>): Promise<NbosError> {
  const outcome = await failing.then(
    () => assert.unreachable('nothing failed'),
    (error: NbosError) => error,
  );
  return outcome as NbosError;
}

const LIMITS = { cpus: 0, memoryMb: 0, pids: 0, shmMb: 0 };
const HOST = {
  image: 'i',
  workspace: '/w',
  workspaceMount: '',
  host: 'h1',
  system: 's',
  user: '',
  network: 'none',
  limits: LIMITS,
  quotaBytes: 0,
  gpus: undefined,
  engine: '',
  log: { info: () => {}, warn: () => {} },
};

test('createEngineClient takes its address from the argument, DOCKER_HOST or the default', () => {
  assert.is(createEngineClient('', {}).place, 'unix:///var/run/docker.sock');
  assert.is(
    createEngineClient('', { DOCKER_HOST: 'tcp://10.0.0.1:2375' }).place,
    'tcp://10.0.0.1:2375',
  );
  assert.is(
    createEngineClient('unix:///x', { DOCKER_HOST: 'tcp://10.0.0.1:2375' }).place,
    'unix:///x',
  );
  for (const wrong of ['/var/run/docker.sock', 'tcp://host', 'ssh://host', 'unix://'])
    assert.throws(
      () => createEngineClient(wrong, {}),
      /expected unix:\/\/\/PATH or tcp:\/\/HOST:PORT/,
    );
  const secured = { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: folder };
  assert.throws(() => createEngineClient('tcp://10.0.0.1:2376', secured), /ca\.pem cannot be read/);
  for (const name of ['ca.pem', 'cert.pem', 'key.pem']) writeFileSync(join(folder, name), '');
  assert.is(createEngineClient('tcp://10.0.0.1:2376', secured).place, 'tcp://10.0.0.1:2376');
});

test('an engine request fails with engine-absent on a timeout or a dropped connection', async () => {
  const silent = createEngineClient(await listening(() => undefined), {});
  const late = await failureOf(silent.ask('its word', (docker) => docker.info(), { ms: 50 }));
  assert.is(late.code, 'engine-absent');
  assert.match(late.message, /its word: no answer within 50 ms/);
  const rude = createEngineClient(await listening((request) => request.socket.destroy()), {});
  assert.is(
    (await failureOf(rude.ask('its word', (docker) => docker.info()))).code,
    'engine-absent',
  );
});

test('a refused engine request fails with the error message of the engine', async () => {
  const address = await listening((request, response) => {
    const image = request.url?.includes('/images/') === true;
    response.writeHead(image ? 404 : 500, { 'Content-Type': 'application/json' });
    response.end(JSON.stringify({ message: image ? 'No such image: a/b' : 'no room' }));
  });
  const engine = createEngineClient(address, {});
  const failure = await failureOf(engine.ask('its word', (docker) => docker.info()));
  assert.is(failure.code, 'engine-failed');
  assert.match(failure.message, /its word: .*no room/);
  assert.is(engineErrorStatus(failure), 500);
  const inspect = engine.ask('x', (docker) => docker.getImage('a/b').inspect(), { image: 'a/b' });
  const missing = await failureOf(inspect);
  assert.is(missing.code, 'image-missing');
  assert.match(missing.hint, /nbos image build/);
});

test('an engine that remaps users is refused at once', async () => {
  const address = await listening((_, response) => {
    response.writeHead(200, { 'Content-Type': 'application/json' });
    response.end(JSON.stringify({ SecurityOptions: ['name=seccomp', 'name=rootless'] }));
  });
  const failure = await failureOf(createContainerKernelFactory({ ...HOST, engine: address }));
  assert.is(failure.code, 'engine-failed');
  assert.match(failure.message, /rootless or remaps users/);
});

test('workspace mounts, hidden folders and the container user follow their settings', async () => {
  const [bound] = await workspaceMountOf(HOST);
  assert.equal(bound, { Type: 'bind', Source: '/w', Target: '/w', ReadOnly: false });
  const [nfs] = await workspaceMountOf({ ...HOST, workspaceMount: 'nfs:server:/exports/w' });
  assert.equal(nfs?.VolumeOptions?.DriverConfig?.Options, {
    type: 'nfs',
    o: 'addr=server,rw',
    device: ':/exports/w',
  });
  assert.is(nfs?.Target, '/w');
  const [volume] = await workspaceMountOf({ ...HOST, workspaceMount: 'volume:shared' });
  assert.equal([volume?.Type, volume?.Source, volume?.Target], ['volume', 'shared', '/w']);
  for (const wrong of ['nfs:server', 'volume:', 'nfs:a,b:/x', 'elsewhere'])
    assert.match(
      (await failureOf(workspaceMountOf({ ...HOST, workspaceMount: wrong }))).message,
      /expected a folder/,
    );
  const covers = maskingMountsOf({ ...HOST, hidden: ['/w/data', '/elsewhere', '/w2'] });
  assert.equal(
    covers.map(({ Type, Target }) => [Type, Target]),
    [['tmpfs', '/w/data']],
  );
  for (const wrong of ['0:0', 'root', '1000', '1000:1000:1'])
    assert.throws(() => parseContainerUser(wrong), /expected UID:GID/);
});

test('withDefaultLimits gives a kernel a share of the machine unless limits are set', () => {
  const asked = { cpus: 0, memoryMb: 0, pids: 9, shmMb: 8 };
  const machine = { NCPU: 10, MemTotal: 64 * 2 ** 30 };
  assert.equal(withDefaultLimits(machine, asked), {
    cpus: 7.5,
    memoryMb: 32_768,
    pids: 9,
    shmMb: 8,
  });
  const own = { ...asked, cpus: 1, memoryMb: 500 };
  assert.equal(withDefaultLimits(machine, own), own);
  // This engine would refuse to start anything.
  assert.is(withDefaultLimits({ ...machine, CpuCfsQuota: false }, asked).cpus, 0);
});

test('containerCreateOptions yields a locked-down container', () => {
  const settings = { ...HOST, seccomp: true, gpus: { devices: [], deviceRequests: [], env: {} } };
  const { HostConfig, User, Entrypoint, Cmd } = containerCreateOptions(
    { ...settings, user: '1000:1000' },
    {
      name: 'n',
      kind: 'kernel',
      argv: KERNEL_ARGV,
      env: {},
      cwd: '/w',
      directory: '/d',
      mounts: [],
      niced: false,
    },
  );
  assert.equal([User, Entrypoint, Cmd?.[0]], ['1000:1000', ['python3'], '-m']);
  assert.equal(HostConfig?.CapDrop, ['ALL']);
  assert.is(HostConfig?.Privileged, false);
  assert.is(HostConfig?.ReadonlyRootfs, true);
  assert.is(HostConfig?.NetworkMode, 'none');
  const openFiles = HostConfig?.Ulimits?.find(({ Name }) => Name === 'nofile')?.Soft ?? 0;
  const allowed = Number(execFileSync('sh', ['-c', 'ulimit -Hn']));
  assert.is(openFiles, allowed < 8_192 ? 0 : Math.min(allowed || Infinity, 524_288));
  const [first, profile] = HostConfig?.SecurityOpt ?? [];
  assert.is(first, 'no-new-privileges');
  assert.is(profile, `seccomp=${seccompProfile()}`);
});

test('system calls: page tracking is allowed, the way to other namespaces is not', () => {
  const { defaultAction, syscalls } = JSON.parse(seccompProfile());
  assert.is(defaultAction, 'SCMP_ACT_ERRNO');
  const names: string[] = syscalls[0].names;
  assert.is(new Set(names).size, names.length);
  for (const name of ['userfaultfd', 'openat', 'execve', 'futex']) assert.ok(names.includes(name));
  for (const name of [
    'mount',
    'setns',
    'unshare',
    'bpf',
    'keyctl',
    'clone3',
    'kexec_load',
    'reboot',
  ])
    assert.not(names.includes(name), name);
});

test("of this machine's environment only what applies in a container goes in", async () => {
  const applies = {
    TZ: 'Europe/Paris',
    HF_HUB_OFFLINE: '1',
    HF_HOME: join(folder, 'models'),
    https_proxy: 'http://proxy:3128',
    no_proxy: 'localhost',
    WANDB_API_KEY: 'named',
  };
  const staysOut = {
    TORCH_HOME: `${folder}-outside`,
    http_proxy: 'http://127.0.0.1:3128',
    all_proxy: 'ann:secret@proxy:1080',
    HF_TOKEN: 'secret',
    LD_LIBRARY_PATH: '/opt/lib',
  };
  const outer = { ...applies, ...staysOut, HOME: '/root', PATH: '/host' };
  const named = ['WANDB_API_KEY'];
  const inside = { workspace: folder, isHere: true, searched: '/bin', outer, named };
  const python = { argv: KERNEL_ARGV, language: 'python', hashSeed: 3 };
  const asked = { ...python, env: { KERNEL_A: '1' }, userId: 'ann' };
  const { env, cwd, argv } = await buildContainerLaunch(inside, {
    ...asked,
    cwd: join(folder, 'none'),
  });
  assert.is(cwd, folder);
  for (const [name, value] of Object.entries(applies)) assert.is(env[name], value, name);
  for (const name of Object.keys(staysOut)) assert.is(env[name], undefined, name);
  assert.is(env['KERNEL_A'], '1');
  assert.is(env['PYTHONHASHSEED'], '3');
  assert.is(env['PATH'], `/bin:${folder}/.nbos/ann/python/bin`);
  assert.is(env['HOME'], '/tmp', 'kernels cannot write in this workspace');
  const owned = await buildContainerLaunch(
    { ...inside, uid: process.getuid!() },
    { ...asked, cwd },
  );
  assert.is(owned.env['HOME'], folder);
  const apart = await buildContainerLaunch(inside, { ...asked, cwd, folders: ['ann', 'shared'] });
  assert.is(apart.env['HOME'], join(folder, 'ann'));
  assert.is(env['JPY_PARENT_PID'], undefined);
  assert.ok(argv.includes('--HistoryManager.hist_file=:memory:'));
  const outside = await buildContainerLaunch(inside, { ...asked, cwd: '/usr' });
  assert.is(outside.cwd, folder);
});

test('demuxDockerLog joins the stdout and stderr frames of a container log', () => {
  const piece = (stream: number, text: string): Buffer => {
    const head = Buffer.alloc(8);
    head[0] = stream;
    head.writeUInt32BE(Buffer.byteLength(text), 4);
    return Buffer.concat([head, Buffer.from(text)]);
  };
  const log = Buffer.concat([piece(1, 'one\n'), piece(2, 'twö\n')]);
  assert.is(demuxDockerLog(log), 'one\ntwö\n');
  assert.is(demuxDockerLog(log.subarray(0, 10)), 'on');
});

test.after(() => {
  for (const server of servers) {
    server.closeAllConnections();
    server.close();
  }
  rmSync(folder, { recursive: true, force: true });
});
test.run();
