import { execSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../core/errors.ts';
import { checkClockSkew } from '../../../live/doctor/checks/clock-skew.ts';
import { checkDiskSpace } from '../../../live/doctor/checks/disk.ts';
import { checkOpenFilesLimit } from '../../../live/doctor/checks/node.ts';
import { storeDeniedResult } from '../../../live/doctor/checks/store.ts';
import { findKernelDeaths } from '../../../live/doctor/diagnose-kernel-deaths.ts';
import { runDoctorChecks } from '../../../live/doctor/doctor.ts';
import { type DoctorCheck, okResult, problemResult } from '../../../live/doctor/finding.ts';
import {
  checkImagePython,
  checkProbe,
  type PythonProbeResult,
} from '../../../live/doctor/python-probe.ts';
import { KERNEL_DEATH_LOG_MESSAGE } from '../../../live/protocol/exit-diagnosis.ts';
import {
  ACCOUNTS_SCHEMA,
  type GrantSettings,
} from '../../../live/protocol/grants/account-and-dataset-settings.ts';
import { HOST_KEYS_FORMAT } from '../../../live/protocol/keys/host-keys.ts';
import {
  AllowList,
  allowKey,
  type KeyPair,
  loadOrCreateKeyPair,
  newKeyPair,
} from '../../../live/protocol/keys/keys.ts';
import { AgentLinks } from '../../../live/protocol/wire/agent-links.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../../system/e2e/parts.ts';
import { FakeGateway, TOKEN } from '../client/fake-gateway.ts';
import { findingsOf, subjectWith } from './subject-kit.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbd-'));
test.after(() => rmSync(folder, { recursive: true, force: true }));

const GB = 1024 ** 3;

test('the doctor continues after a check throws or hangs, and skips checks that depend on it', async () => {
  const applies = (): boolean => true;
  const check = (name: string, run: DoctorCheck['run'], after = ''): DoctorCheck => ({
    name,
    applies,
    run,
    after,
  });
  const checks = [
    check('throws', () => Promise.reject(new NbosError('disk-full', 'it is full', 'Make room.'))),
    check('rests', async () => [okResult('never told')], 'throws'),
    check('hangs', () => new Promise(() => undefined)),
    check('ends', async () => [okResult('well')]),
  ];
  const seen: string[] = [];
  const findings = await runDoctorChecks(subjectWith({}), ({ check: name }) => seen.push(name), {
    checks,
    limitMs: 50,
  });
  assert.equal(seen, ['throws', 'hangs', 'ends']);
  const full = { check: 'throws', ...problemResult('disk-full: it is full', 'Make room.') };
  assert.equal(findings[0], full);
  assert.match(findings[1]!.found, /no result within/);
});

test('checkDiskSpace reports a warning or a problem for few free bytes or inodes', () => {
  const level = (freeBytes: number, freeInodes: number | undefined): string =>
    checkDiskSpace('disk', { freeBytes, freeInodes }).level;
  assert.is(level(100 * GB, undefined), 'ok');
  assert.is(level(GB, 1e6), 'warning');
  assert.is(level(GB / 8, 1e6), 'problem');
  assert.is(level(100 * GB, 10), 'problem');
  assert.is(level(100 * GB, 20_000), 'warning');
});

test('checkOpenFilesLimit rates 256 as a problem and 1024 as a warning', () => {
  assert.is(checkOpenFilesLimit(256).level, 'problem');
  assert.is(checkOpenFilesLimit(1024).level, 'warning');
  assert.is(checkOpenFilesLimit(Number.POSITIVE_INFINITY).level, 'ok');
});

test('checkClockSkew tolerates 2 s, describes the skew, and rates 15 minutes as a problem', () => {
  assert.is(checkClockSkew('a clock', -2_000).level, 'ok');
  assert.match(checkClockSkew('a clock', 20_000).found, /20 s ahead of ours/);
  assert.match(checkClockSkew('a clock', -20_000).found, /20 s behind ours/);
  assert.is(checkClockSkew('a clock', -900_000).level, 'problem');
});

test("the gateway's clock is read from its answers", async () => {
  const server = createHttpServer((_, answer) => {
    answer.setHeader('date', new Date(Date.now() + 3_600_000).toUTCString());
    answer.end('{}');
  });
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  try {
    const [finding] = await findingsOf(subjectWith({ gateway: { url, token: '' } }), 'clock');
    assert.is(finding!.level, 'problem');
    assert.match(finding!.found, /gateway is (359\d|360\d) s ahead/);
  } finally {
    server.closeAllConnections();
    await new Promise((done) => server.close(done));
  }
});

test('the doctor reports a port that another program uses', async () => {
  const server = createServer();
  await new Promise<void>((done) => server.listen(0, done));
  const { port } = server.address() as AddressInfo;
  const subject = subjectWith({ ports: [port] });
  const [taken] = await findingsOf(subject, 'ports');
  await new Promise((done) => server.close(done));
  assert.is(taken!.level, 'problem');
  assert.match(taken!.found, new RegExp(`port ${port} is taken`));
  const [free] = await findingsOf(subject, 'ports');
  assert.is(free!.level, 'ok');
});

test('the doctor passes a working store and leaves no test object in it', async () => {
  const store = join(folder, 'store');
  const findings = await findingsOf(subjectWith({ store: `file:${store}` }), 'store');
  assert.equal(
    findings.map(({ level }) => level),
    ['ok', 'ok'],
  );
  const left = readdirSync(store, { recursive: true, withFileTypes: true });
  assert.equal(
    left.filter((each) => each.isFile()).map(({ name }) => name),
    [],
  );
});

test('the doctor reports an unreachable store and an invalid store URL', async () => {
  const [gone] = await findingsOf(subjectWith({ store: 'redis://127.0.0.1:1/0' }), 'store');
  assert.match(gone!.found, /store-unreachable/);
  const [none] = await findingsOf(subjectWith({ store: 'ftp://somewhere' }), 'store');
  assert.match(none!.found, /config-bad-value.*ftp/);
});

test('what is wrong with credentials is said plainly', () => {
  const todo = (reason: string): string =>
    storeDeniedResult(new NbosError('store-denied', `s3://b: ${reason}`, 'the usual')).todo;
  assert.match(todo('ExpiredToken: The provided token has expired.'), /have expired/);
  assert.match(todo('CredentialsProviderError: Could not load credentials'), /AWS_PROFILE/);
  assert.match(todo('NOAUTH Authentication required.'), /REDIS_PASSWORD/);
  assert.match(todo('Region is missing'), /region=/);
  assert.is(todo('AccessDenied'), 'the usual');
});

test('the doctor reports a missing workspace, and warns if other hosts cannot see it', async () => {
  const at = (workspace: string, join?: string): ReturnType<typeof findingsOf> =>
    findingsOf(subjectWith({ workspace, join }), 'workspace');
  const file = join(folder, 'a-file');
  writeFileSync(file, '');
  assert.match((await at(join(folder, 'none')))[0]!.found, /does not exist/);
  assert.match((await at(file))[0]!.found, /no folder/);
  assert.is((await at(folder))[0]!.level, 'ok');
  assert.is((await at(folder, '127.0.0.1:7400'))[0]!.level, 'ok');
  const [joined] = await at(folder, 'tcp://h:1');
  assert.is(joined!.level, 'warning');
  assert.match(joined!.found, /other hosts do not see/);
});

const missingRoot = process.getuid?.() === 0 ? '' : 'only root can give files to other accounts';
testWithPart(
  test,
  missingRoot,
  'the doctor warns of homes that other users can enter, and gives the chmod command',
  async () => {
    const workspace = join(folder, 'homes');
    const modes = { ann: 0o755, bob: 0o750, 'c d': 0o711, shared: 0o777, system: 0o755 };
    for (const [name, mode] of Object.entries(modes)) {
      mkdirSync(join(workspace, name), { recursive: true });
      chmodSync(join(workspace, name), mode);
      if (name !== 'system') chownSync(join(workspace, name), 2001, 2001);
    }
    const grants = { accounts: ACCOUNTS_SCHEMA.parse({}) } as GrantSettings;
    const check = async () => (await findingsOf(subjectWith({ workspace, grants }), 'homes'))[0]!;
    const { level, todo } = await check();
    assert.is(level, 'warning');
    assert.ok(todo.endsWith(`chmod o-rwx ${workspace}/ann '${workspace}/c d'`), todo);
    execSync(todo.slice(todo.indexOf('chmod')));
    assert.is((await check()).level, 'ok');
  },
);

const PROBED: PythonProbeResult = {
  python: '3.11.2',
  ipykernel: '6.17.0',
  uid: 1000,
  libc: 'glibc 2.36',
  linux: '6.8.0',
  write: '',
  lock: '',
  pages: '',
  landlock: '',
  socket: '',
  shmMb: 64,
};

test('checkProbe and checkImagePython rate the permissions and the Python of an image', () => {
  const levels = (more: Partial<PythonProbeResult>): string[] =>
    checkProbe({ ...PROBED, ...more }).map(({ level }) => level);
  assert.equal(levels({}), ['ok', 'ok']);
  assert.equal(levels({ write: 'Permission denied' }), ['problem', 'ok']);
  assert.equal(levels({ lock: 'No locks available' }), ['warning', 'ok']);
  assert.equal(levels({ shmMb: 0 }), ['ok', 'ok', 'warning']);
  const [, , sandbox] = checkProbe({ ...PROBED, landlock: 'Operation not permitted' });
  assert.is(sandbox!.level, 'warning');
  assert.match(sandbox!.found, /Landlock \(Operation not permitted\).*import their own modules/);
  const pages = (more: Partial<PythonProbeResult>): string =>
    checkProbe({ ...PROBED, ...more })[1]!.found;
  assert.match(pages({}), /userfaultfd/);
  assert.match(pages({ linux: '5.15.0' }), /hash.*5\.15/);
  assert.match(pages({ pages: 'Operation not permitted' }), /hash.*not permitted/);
  assert.is(checkImagePython(PROBED, 'i'), undefined);
  assert.match(checkImagePython({ ...PROBED, ipykernel: '' }, 'i')!.found, /without ipykernel/);
  assert.match(checkImagePython({ ...PROBED, python: '3.6.9' }, 'i')!.found, /3\.9 is needed/);
});

testWithPart(
  test,
  missingKernel,
  'the doctor finds Python and checks that it can write and lock in the workspace',
  async () => {
    const workspace = join(folder, 'work');
    mkdirSync(workspace);
    const findings = await findingsOf(subjectWith({ workspace }), 'python');
    assert.match(findings[0]!.found, /Python 3\.\d+\.\d+, ipykernel \d/);
    assert.match(findings[1]!.found, /can write and lock/);
    assert.equal(readdirSync(workspace), []);
    const named = subjectWith({ workspace, python: '/nowhere/python' });
    const [missing] = await findingsOf(named, 'python');
    assert.match(missing!.found, /python-missing/);
  },
);

function keysFile(name: string, pair: KeyPair, gateway: string): string {
  const file = join(folder, name);
  const seal = '0'.repeat(64);
  const keys = { v: HOST_KEYS_FORMAT, host: 'h9', pair, gateway, hosts: { h1: gateway }, seal };
  writeFileSync(file, JSON.stringify(keys), { mode: 0o600 });
  return file;
}

test('the doctor checks that the gateway accepts a host key, without sending a hello', async () => {
  const keys = join(folder, 'keys');
  const own = await loadOrCreateKeyPair(keys, 'gateway');
  const known = newKeyPair();
  await allowKey(keys, 'h9', known.publicKey);
  const hellos: string[] = [];
  const links = await new AgentLinks({
    endpoint: 'tcp://127.0.0.1:0',
    keys: own,
    allowed: new AllowList(keys),
    log: pino({ level: 'silent' }),
    onHello: (host) => hellos.push(host),
    onNotice: () => undefined,
    onLost: () => undefined,
  }).open();
  const joining = (file: string): ReturnType<typeof findingsOf> =>
    findingsOf(subjectWith({ join: links.endpoint, keys: file }), 'keys', 'join');
  try {
    const good = await joining(keysFile('good.keys', known, own.publicKey));
    assert.equal(
      good.map(({ level }) => level),
      ['ok', 'ok'],
    );
    assert.match(good[1]!.found, /accepts this host/);
    const stranger = await joining(keysFile('stranger.keys', newKeyPair(), own.publicKey));
    assert.is(stranger[1]!.level, 'problem');
    assert.match(stranger[1]!.todo, /nbos keys/);
    const other = await joining(keysFile('other.keys', known, newKeyPair().publicKey));
    assert.is(other[1]!.level, 'problem');
    assert.match(other[1]!.todo, /another gateway/);
    const open = keysFile('open.keys', known, own.publicKey);
    chmodSync(open, 0o644);
    const [exposed, ...none] = await joining(open);
    assert.match(exposed!.found, /others can read/);
    assert.equal(none, []);
    assert.equal(hellos, []);
  } finally {
    await links.close();
  }
});

test('the doctor reports an unreachable gateway and a malformed --join address', async () => {
  const [gone] = await findingsOf(subjectWith({ join: 'tcp://127.0.0.1:1' }), 'join');
  assert.match(gone!.found, /cannot be reached: ECONNREFUSED/);
  const [none] = await findingsOf(subjectWith({ join: 'somewhere' }), 'join');
  assert.match(none!.todo, /tcp:\/\/HOST:PORT/);
});

test('a host that is out of service on purpose is no warning', async () => {
  const fake = await FakeGateway.start();
  const found = async (): Promise<string> => {
    const subject = subjectWith({ gateway: { url: fake.url, token: TOKEN } });
    const [finding] = await findingsOf(subject, 'gateway');
    return `${finding!.level} ${finding!.found}`;
  };
  try {
    assert.match(await found(), /^warning .*not h2$/);
    fake.status.hosts[1]!.isDrained = true;
    assert.match(await found(), /^ok .*h2 is drained$/);
  } finally {
    await fake.stop();
  }
});

test('the doctor checks with a marker file whether all hosts see the same workspace', async () => {
  const sees = { h1: 'yes', h2: 'no', h3: 'unknown' };
  const marks: string[] = [];
  const server = createHttpServer((request, answer) => {
    request.on('data', (body) => {
      const { mark } = JSON.parse(String(body)) as { mark: string };
      marks.push(mark, ...readdirSync(workspace));
      const sights = Object.entries(sees).map(([host, each]) => ({ host, sees: each }));
      answer.end(JSON.stringify(sights));
    });
  });
  const workspace = join(folder, 'common');
  mkdirSync(workspace);
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  try {
    const gateway = { url, token: 't' };
    const findings = await findingsOf(subjectWith({ gateway, workspace }), 'same files');
    assert.equal(
      findings.map(({ level, found }) => `${level} ${found.slice(0, 2)}`),
      ['ok h1', 'problem h2', 'warning h3'],
    );
    assert.is(marks.length, 2);
    assert.is(marks[0], marks[1], 'the mark lies in the workspace while hosts look');
    assert.equal(readdirSync(workspace), []);
    const none = subjectWith({ gateway, workspace: join(folder, 'nowhere') });
    const [unwritten] = await findingsOf(none, 'same files');
    assert.match(unwritten!.found, /file-unwritable.*nowhere/);
  } finally {
    server.closeAllConnections();
    await new Promise((done) => server.close(done));
  }
});

test("how a kernel's processes ended is found in the logs of this host", async () => {
  const data = join(folder, 'data');
  mkdirSync(join(data, 'logs'), { recursive: true });
  const line = (kernel: string, exit: string, time: number): string =>
    `${JSON.stringify({ level: 40, time, host: 'h2', kernel, exit, msg: KERNEL_DEATH_LOG_MESSAGE })}\n`;
  const text =
    line('abc-1', 'exit code 3', 2_000) +
    line('other', 'exit code 4', 3_000) +
    line('abc-1', 'signal SIGKILL: killed; its last words: loading', 1_000);
  writeFileSync(
    join(data, 'logs', 'hosts.ndjson'),
    `${text}{"msg":"${KERNEL_DEATH_LOG_MESSAGE}", half`,
  );
  const findings = await findKernelDeaths(data, 'abc');
  assert.is(findings.length, 2);
  assert.match(findings[0]!.found, /1970-01-01T00:00:01.* on h2: signal SIGKILL.*loading/);
  assert.match(findings[0]!.todo, /dmesg/);
  assert.match(findings[1]!.found, /exit code 3/);
  assert.is((await findKernelDeaths(data, 'zzz'))[0]!.level, 'warning');
  assert.is((await findKernelDeaths(data, 'zzz', true))[0]!.level, 'ok');
});

test.run();
