import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../../core/errors.ts';
import { datasetMountsOf } from '../../../../live/agent/container/dataset-mounts.ts';
import { registryCredentialsFor } from '../../../../live/agent/container/registry-login.ts';
import { GrantClient } from '../../../../live/agent/grants/kernel-rights-client.ts';
import {
  environmentKernelSpecs,
  specForImage,
} from '../../../../live/gateway/control/kernels/environment-kernelspecs.ts';
import { KernelGrantIssuer } from '../../../../live/gateway/grants/kernel-rights-issuer.ts';
import { LocalLogin } from '../../../../live/gateway/grants/local-login.ts';
import { UnixAccounts } from '../../../../live/gateway/grants/unix-accounts.ts';
import { UserSecretStore } from '../../../../live/gateway/grants/user-secrets.ts';
import { readSharedFiles } from '../../../../live/gateway/leadership/replicated-state-files.ts';
import { openUserTokenStore } from '../../../../live/gateway/users/user-tokens.ts';
import {
  ACCOUNTS_SCHEMA,
  type GrantSettings,
} from '../../../../live/protocol/grants/account-and-dataset-settings.ts';
import { assertUnprivilegedAccount } from '../../../../live/protocol/grants/kernel-rights-and-secrets.ts';
import {
  LOGIN_LINK_MINUTES,
  proofPath,
} from '../../../../live/protocol/grants/unix-login-proof.ts';
import type { AgentHello, AgentNotification } from '../../../../live/protocol/wire/messages.ts';
import {
  assertGrantsEnforceable,
  resolveGrantSettings,
} from '../../../../live/site/account-and-dataset-options.ts';
import { PROJECT_ROOT } from '../../../support/skip.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbos-grants-'));
test.after(() => rmSync(folder, { recursive: true }));

const OWN = { name: 'nbos', uid: 1500, gid: 1500, groups: [1500], folder: '', home: '' };
const SYSTEM = [
  { name: 'ann', uid: 2001, gid: 100, groups: [100, 0, 27, 1500, 3000], home: '/home/a.smith' },
  { name: 'admin', uid: 1000, gid: 1000, groups: [1000], home: '/home/admin' },
  { name: 'nbos', uid: 1500, gid: 1500, groups: [], home: '/' },
  { name: 'wheel', uid: 2002, gid: 0, groups: [], home: '/home/wheel' },
  { name: 'toor', uid: 0, gid: 2003, groups: [], home: '/root' },
  ...[
    { name: 'eve', home: '/home/physics/eve', expiresAt: Number.MAX_SAFE_INTEGER },
    { name: 'old', home: '/home/physics/old' },
    { name: 'far', home: '/disk2/far' },
    { name: 'left', home: '/home/left', expiresAt: 86_400_000 },
    { name: 'shut', home: '/home/shut', shell: '/usr/sbin/nologin' },
  ].map((user) => ({ uid: 2004, gid: 2004, groups: [], ...user })),
];

function accountsOf(settings: object, stored: { state?: never } = {}): UnixAccounts {
  return new UnixAccounts({
    settings: () => ACCOUNTS_SCHEMA.parse(settings),
    workspace: '/home',
    own: OWN,
    hasSecondHome: async ({ name }) => name === 'old',
    directory: {
      user: async (wanted) => SYSTEM.find(({ name }) => name === wanted),
      gidOf: async (group) => (group === 'lab' ? 3000 : undefined),
    },
    file: { read: () => stored.state, write: (state) => Object.assign(stored, { state }) },
  });
}

async function failureOf(work: () => unknown): Promise<string> {
  try {
    await work();
    return 'no failure';
  } catch (error) {
    return `${(error as NbosError).code}: ${(error as Error).message}`;
  }
}

function described(content: object, before?: GrantSettings): GrantSettings {
  const config = join(folder, 'site.json');
  writeFileSync(config, JSON.stringify(content));
  return resolveGrantSettings({ config }, before);
}

const KEYS = { publicKey: 'p', secretKey: 's' };
const secretsIn = (file: string, keys = KEYS) =>
  UserSecretStore.open(
    join(folder, file),
    keys,
    { secretsPerUser: 2, secretBytes: 10 },
    pino({ level: 'silent' }),
  );

test('an account loses system groups, and system accounts are refused', async () => {
  const accounts = accountsOf({ users: { low: { uid: 999, gid: 2000 }, shared: 'toor' } });
  const { groups, folder: home } = await accounts.of('ann');
  assert.equal([groups, home], [[100, 3000], 'a.smith']);
  assert.equal(await accounts.of('admin'), OWN, 'not the system account of that name');
  assert.is((await accountsOf({ users: { admin: 'ann' } }).of('admin')).uid, 2001);
  for (const user of ['nbos', 'wheel', 'toor', 'low', 'shared', 'constructor'])
    assert.match(await failureOf(() => accounts.of(user)), /^account-refused/, user);
  assert.match(await failureOf(() => accountsOf({ from: 'table' }).of('ann')), /no Unix account/);
  assert.throws(() => assertUnprivilegedAccount({ ...OWN, groups: [0] }));
  assert.throws(() => assertUnprivilegedAccount({ ...OWN, uid: 2 ** 32 }));
});

test('accounts that have expired or have no shell are refused', async () => {
  const accounts = accountsOf({});
  for (const check of ['of', 'refuseDisabled'] as const) {
    assert.match(await failureOf(() => accounts[check]('left')), /expired on 1970-01-02/);
    assert.match(await failureOf(() => accounts[check]('shut')), /its shell is .*nologin/);
    await accounts[check]('eve');
    await accountsOf({ allowNologin: true })[check]('shut');
  }
});

test('a nested home is the folder of its account, unless that has files in a second one', async () => {
  const accounts = await Promise.all(['eve', 'old', 'far'].map((name) => accountsOf({}).of(name)));
  assert.equal(
    accounts.map(({ folder }) => folder),
    ['physics/eve', 'old', 'far'],
  );
});

test('claims give an account, which outlives the gateway and ends with its claim', async () => {
  const [settings, stored] = [{ from: 'claims', domain: 'x.org', claims: { groups: 'in' } }, {}];
  const accounts = accountsOf(settings, stored);
  assert.match(await failureOf(() => accounts.of('ann')), /no Unix account/);
  await accounts.signedIn('bo@x.org', {
    uidNumber: '2500',
    gidNumber: [2500],
    in: ['/lab', 0, '4000', 'x'],
  });
  const expected = {
    name: 'bo',
    uid: 2500,
    gid: 2500,
    groups: [2500, 3000, 4000],
    folder: 'bo',
    home: '',
  };
  assert.equal(await accountsOf(settings, stored).of('bo@x.org'), expected);
  for (const uidNumber of [0, '0', '', null, true, -1, 65_534, 2 ** 32, undefined]) {
    const refused = await failureOf(() =>
      accounts.signedIn('bo@x.org', { uidNumber, gidNumber: 2500 }),
    );
    assert.match(refused, /^account-refused/, String(uidNumber));
    assert.match(await failureOf(() => accounts.of('bo@x.org')), /^account-refused/);
  }
});

test("the manual's example gives each user their data sets", async () => {
  const page = readFileSync(join(PROJECT_ROOT, 'docs/users.md'), 'utf8');
  const example = /```json\n(.*?)```/s.exec(page)![1]!.replace('radiology', 'lab');
  const settings = described(JSON.parse(example));
  const accounts = accountsOf({ domain: 'example.org' });
  const grants = new KernelGrantIssuer({
    settings: () => settings,
    accounts,
    secrets: await secretsIn('a'),
  });
  const setsOf = async (user: string) =>
    (await grants.of({ user, spec: 'python3' })).datasets?.map(({ name }) => name);
  assert.equal(await setsOf('ann@example.org'), ['imagenet', 'scans', 'models']);
  assert.equal(await setsOf('admin'), ['imagenet']);
  const gone = () => grants.of({ user: 'admin', spec: 'old', isEnvironment: true });
  assert.match(await failureOf(gone), /old is not offered any more/);
  assert.match(grants.unfit({} as AgentHello), /too old/);
  assert.match(grants.unfit({ grants: 'own-account' } as AgentHello), /not root/);

  const offered = { default: 'stats', specs: environmentKernelSpecs(settings.environments!) };
  assert.is(specForImage(offered, 'stats', 'registry.example.org/ml/torch:2.8'), 'torch');
  assert.throws(() => specForImage(offered, 'torch', 'team/stats:1'), /not the image of torch/);
});

test('settings that cannot hold are refused with their place', async () => {
  const log = pino({ level: 'silent' });
  const cases: [object, RegExp][] = [
    [{ accounts: { minUid: 0 } }, /accounts.minUid/],
    [{ accounts: { users: { a: { uid: 0, gid: 5 } } } }, /accounts.users.a.uid/],
    [{ environments: { a: {} } }, /environments.a: expected "image" or "python"/],
    [{ environments: { 'A b': { image: 'a' } } }, /environments.A b: expected a name/],
    [{ environments: { a: { image: 'a', shm: 1 } } }, /unknown member "shm"/],
    [{ environments: { a: { python: '/p', shmMb: 1 } } }, /a.shmMb applies to containers/],
    [{ datasets: { a: { path: 'here' } } }, /datasets.a.path: expected an absolute path/],
    [{ datasets: { a: { path: '/a', groups: ['lab'] } } }, /users have no Unix accounts/],
  ];
  for (const [content, said] of cases)
    assert.match(
      await failureOf(() => assertGrantsEnforceable(described(content), true, log, '/w')),
      said,
    );
  const contained = (content: object) => () =>
    assertGrantsEnforceable(described(content), false, log, '/w');
  const inWorkspace = { datasets: { a: { path: '/w/shared/a' } } };
  assert.match(await failureOf(contained(inWorkspace)), /datasets.a.path lies in \/w,/);
  assert.not.throws(contained({ ...inWorkspace, accounts: {} }));
  const nested = { datasets: { a: { path: '/c', writable: true }, b: { path: '/c/b' } } };
  assert.match(await failureOf(contained(nested)), /datasets.b.path lies in \/c,/);
  const before = described({ accounts: {} });
  assert.match(await failureOf(() => described({}, before)), /has no "accounts"/);
  assert.is(described({ accounts: false }, before).accounts, undefined);
  const all = [{ name: 'all', path: tmpdir(), writable: false }];
  const host = { workspace: '', hidden: [folder] };
  assert.match(await failureOf(() => datasetMountsOf(all, host, 60_000)), /keeps secrets/);
});

test('secrets are checked, outlive the gateway, and go to its standby', async () => {
  mkdirSync(join(folder, 'gateway'));
  const secrets = await secretsIn('gateway/secrets.json');
  await Promise.all([secrets.set('ann', 'A', 'one'), secrets.set('ann', 'B', 'two')]);
  assert.match(await failureOf(() => secrets.set('ann', 'C', 'three')), /^quota/);
  const wrong = ['A=b:x', 'LD_PRELOAD:x', 'PATH:x', 'A:', 'A:a\0', 'A:\ud800', 'A:12345678901'];
  for (const [name, value] of wrong.map((pair) => pair.split(':')))
    assert.match(await failureOf(() => secrets.set('bob', name!, value!)), /^request-invalid/);
  assert.equal((await secretsIn('gateway/secrets.json')).valuesOf('ann'), { A: 'one', B: 'two' });
  assert.equal(Object.keys(await readSharedFiles(folder)), [
    'gateway/secrets.json',
    'gateway/secret-names.json',
  ]);
  const other = () => secretsIn('gateway/secrets.json', { ...KEYS, secretKey: 'other' });
  assert.match(await failureOf(other), /^file-corrupt/);
});

test('a process waits for its grant, and a gateway of 0.1 is not asked', async () => {
  const told: AgentNotification[] = [];
  const grants = new GrantClient((notice) => told.push(notice));
  const [wish, stop] = [{ user: 'ann', spec: 'python3' }, new AbortController()];
  const [first, second] = [grants.of(wish, stop.signal), grants.of(wish, stop.signal)];
  assert.equal(told, []);
  grants.greeted(true);
  const { id } = told[0] as { id: number };
  grants.take({ t: 'grant', id, grant: { account: OWN } });
  assert.equal(await first, { account: OWN });
  stop.abort();
  assert.match(await failureOf(() => second), /^kernel-died/);
  grants.greeted(false);
  assert.equal(await grants.of(wish, new AbortController().signal), {});
  grants.close();
});

test("a pull gets the login of its own registry from Docker's configuration", async () => {
  const auths = {
    'https://index.docker.io/v1/': { auth: btoa('ann:pass:word') },
    'private.test:5000': { username: 'bob', password: 'his' },
  };
  const config = join(folder, 'config.json');
  writeFileSync(config, JSON.stringify({ auths, credHelpers: { 'cloud.test': 'mine' } }));
  const script = `#!/bin/sh\nread host\necho '{"Username":"<token>","Secret":"of-'$host'"}'`;
  writeFileSync(join(folder, 'docker-credential-mine'), script, { mode: 0o755 });
  const login = (image: string) =>
    registryCredentialsFor(image, { DOCKER_CONFIG: folder, PATH: folder });
  const hub = {
    serveraddress: 'https://index.docker.io/v1/',
    username: 'ann',
    password: 'pass:word',
  };
  for (const image of ['team/kernel:1', 'kernel:1', 'docker.io/team/kernel'])
    assert.equal(await login(image), hub, image);
  assert.equal(await login('private.test:5000/a'), {
    serveraddress: 'private.test:5000',
    ...auths['private.test:5000'],
  });
  assert.equal(await login('cloud.test/a'), {
    serveraddress: 'cloud.test',
    identitytoken: 'of-cloud.test',
  });
  assert.is(await login('private.test/a'), undefined);
  const keys = [
    'a.test/platform',
    'a.test/ml',
    'https://a.test/v2/ml/lab',
    '*.b.test',
    'eu.b.test',
  ];
  const named = keys.map((username) => [username, { username, password: 'made-up' }]);
  writeFileSync(config, JSON.stringify({ auths: Object.fromEntries(named) }));
  const expected = {
    'a.test/ml/torch:2': 'a.test/ml',
    'a.test/ml/lab/torch:2': 'https://a.test/v2/ml/lab',
    'a.test/other': 'a.test/platform',
    'us.b.test/torch': '*.b.test',
    'eu.b.test/torch': 'eu.b.test',
    'x.us.b.test/torch': undefined,
    'us.b.test:5000/torch': undefined,
    'b.test/torch': undefined,
  };
  for (const [image, key] of Object.entries(expected))
    assert.is(((await login(image)) as { username?: string } | undefined)?.username, key, image);
  writeFileSync(config, '{"auths": secret');
  assert.match(
    await failureOf(() => login('a')),
    /^file-corrupt: \S+ is not a configuration of Docker$/,
  );
});

test('a proved uid signs in only as its own user, and only where the site allows it', async () => {
  const as = (name: string, uid: number, more = {}) =>
    accountsOf({ localLogin: true, ...more }).localUser(name, uid);
  assert.is(await as('ann', 2001), 'ann');
  assert.is(await as('ann', 2001, { users: { smith: 'ann' } }), 'smith');
  for (const refused of [
    () => as('ann', 2001, { localLogin: undefined }),
    () => as('ann', 2004),
    () => as('admin', 1000),
    () => as('toor', 0),
    () => as('left', 2004),
    () => as('ann', 2001, { from: 'table' }),
    () => as('ann', 2001, { users: { ann: 'eve' } }),
    () => as('ann', 2001, { users: { a: 'ann', b: 'ann' } }),
  ])
    assert.match(await failureOf(refused), /^account-refused/, String(refused));
});

test('a proof is a private directory that counts once, and its link is short-lived', async () => {
  const { users } = await openUserTokenStore(join(folder, 'login-keys'));
  const login = new LocalLogin(users, { localUser: async (_, uid) => `u${uid}` }, folder);
  const ask = (
    secret: string,
    make: (path: string) => unknown = (path) => mkdirSync(path, 0o700),
  ) => {
    make(proofPath(secret, folder));
    return login.answer({ account: '', secret, needsToken: false });
  };
  const { link, user } = await ask('used');
  assert.equal(login.passOf(link)?.user, { id: `u${process.getuid!()}`, admin: false });
  for (const refused of [
    () => ask('used', () => {}),
    () => ask('file', (path) => writeFileSync(path, '', { mode: 0o600 })),
    () => ask('link', (path) => symlinkSync(folder, path)),
    () => ask('movable', (path) => [mkdirSync(path), chmodSync(path, 0o777)]),
  ])
    assert.match(await failureOf(refused), 'no proof');
  const { now } = Date;
  Date.now = () => now() + LOGIN_LINK_MINUTES * 60_000;
  const late = login.passOf(link);
  Date.now = now;
  assert.is(late, undefined);
  await users.remove(user);
  assert.is(login.passOf(link), undefined);
  assert.match(await failureOf(() => ask('again')), 'was removed');
});

test.run();
