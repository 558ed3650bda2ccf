import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  type AccountDatabase,
  HostAccountChecker,
} from '../../../../live/agent/grants/host-accounts.ts';
import { GrantClient } from '../../../../live/agent/grants/kernel-rights-client.ts';
import { HostSetupService } from '../../../../live/agent/grants/report-accounts-and-pythons.ts';
import type { UnixAccount } from '../../../../live/protocol/grants/kernel-rights-and-secrets.ts';
import { localGroupNames, passwdEntry } from '../../../../live/protocol/grants/unix-user-lookup.ts';
import { testWithPart } from '../../../support/skip.ts';
import { scratchFolder } from '../../../traces/scratch.ts';

const BOB: UnixAccount = {
  name: 'bob',
  uid: 1002,
  gid: 1002,
  groups: [1002, 3000],
  groupNames: { 1002: 'bob', 3000: 'lab' },
  folder: 'bob',
  home: '/home/bob',
};
const PYTHON = '/usr/bin/python3';

function machine(users: Record<string, number>, groups: Record<number, string> = {}) {
  const ran: string[] = [];
  const database: AccountDatabase = {
    user: async (key) =>
      Object.entries(users)
        .map(([name, uid]) => ({ name, uid }))
        .find(({ name, uid }) => key === name || key === uid),
    groupNames: async (gids) =>
      Object.fromEntries(Object.entries(groups).filter(([gid]) => gids.includes(+gid))),
    hasDirectoryService: async () => false,
    run: async (words) => {
      const name = words.at(-1)!;
      if (words[0] === 'groupadd') groups[+words[2]!] = name;
      else if (name in users) throw { stderr: `useradd: user '${name}' already exists\n` };
      else users[name] = +words[2]!;
      ran.push(words.join(' '));
    },
  };
  return { users, ran, database, accounts: new HostAccountChecker('gpu2', true, database) };
}

function refusalOf(admitted: Promise<unknown>): Promise<string> {
  return admitted.then(
    () => '',
    ({ code, message }) => `${code}: ${message}`,
  );
}

test('a uid that has another name is refused and reported, until that is corrected', async () => {
  const { users, ran, accounts } = machine({ carl: 1002 });
  const grants = new GrantClient(
    (asked) => 'id' in asked && grants.take({ t: 'grant', id: asked.id, grant: { account: BOB } }),
    new HostSetupService(PYTHON, accounts),
  );
  grants.greeted(true);
  const start = () =>
    grants.of({ user: 'bob', spec: '', kernel: 'k' }, new AbortController().signal);
  assert.is(
    await refusalOf(start()),
    'account-refused: gpu2 starts no kernel for bob, whose uid 1002 belongs to carl there',
  );
  assert.equal(ran, []);
  assert.match((await accounts.troubles())[0]!.advice, 'usermod --uid NUMBER carl');
  users['carl'] = 5000;
  assert.equal(await accounts.troubles(), []);
  assert.equal(await start(), { account: BOB });
  grants.close();
});

test('a gid that has another name is refused too', async () => {
  const { accounts } = machine({ bob: 1002 }, { 1002: 'bob', 3000: 'payroll' });
  assert.match(await refusalOf(accounts.admit(BOB)), 'whose gid 3000 belongs to payroll there');
});

test('the advice names every number that has to change', async () => {
  const { accounts } = machine({ carl: 1002 }, { 1002: 'carl' });
  await refusalOf(accounts.admit(BOB));
  assert.match((await accounts.troubles())[0]!.advice, /usermod --uid .*; sudo groupmod --gid/);
});

test('an alias, and a name with a domain, are the same person', async () => {
  for (const users of [{ robert: 1002, bob: 1002 }, { 'Bob@example.org': 1002 }])
    assert.is(await machine(users).accounts.admit(BOB), BOB);
});

test("the gateway's account gives way to nobody where a service has its uid", async () => {
  const own = { name: 'nbos', uid: 999, gid: 999, groups: [999], folder: '', home: '' };
  assert.is((await machine({ postgres: 999 }).accounts.admit(own)).uid, 65_534);
  const { accounts, ran } = machine({});
  assert.is(await accounts.admit(own), own);
  assert.equal(ran, []);
});

test('a missing account is created once, with its groups and without a login', async () => {
  const { accounts, ran } = machine({});
  await Promise.all([accounts.admit(BOB), accounts.admit(BOB)]);
  assert.equal(ran, [
    'groupadd --gid 1002 -- bob',
    'groupadd --gid 3000 -- lab',
    'useradd --uid 1002 --gid 1002 --no-create-home --home-dir /home/bob --shell /bin/bash --comment NotebookOS --expiredate 1970-01-02 -- bob',
  ]);
  assert.equal(await accounts.troubles(), []);
});

test('an account that may not or cannot be created still runs, and is reported', async () => {
  const { database, ran } = machine({});
  const withLdap = { ...database, hasDirectoryService: async () => true };
  const hosts: [HostAccountChecker, string][] = [
    [new HostAccountChecker('gpu2', false, database), 'of bob, so ssh'],
    [new HostAccountChecker('gpu2', true, withLdap), 'of bob, so ssh'],
    [machine({ bob: 7 }).accounts, "(useradd: user 'bob' already exists)"],
  ];
  for (const [accounts, text] of hosts) {
    assert.is(await accounts.admit(BOB), BOB);
    assert.match((await accounts.troubles())[0]!.what, text);
  }
  assert.equal(ran, []);
});

testWithPart(
  test,
  process.platform === 'linux' ? '' : 'this needs Linux',
  "this machine's accounts, groups and packages are read",
  async () => {
    assert.equal(await passwdEntry(0), { name: 'root', uid: 0 });
    assert.is(await passwdEntry(1_999_999_999), undefined);
    assert.equal(await localGroupNames([0, 1_999_999_999]), { 0: 'root' });

    const folder = scratchFolder();
    chmodSync(folder, 0o755);
    execFileSync(PYTHON, ['-m', 'venv', '--without-pip', folder]);
    const python = join(folder, 'bin/python');
    const site = execFileSync(python, ['-c', 'import site; print(site.getsitepackages()[0])']);
    mkdirSync(join(String(site).trim(), 'coursekit-1.0.dist-info'));
    const setup = new HostSetupService(python);
    setup.environments = [{ spec: 'gone', argv: [join(folder, 'none')], env: {}, prewarm: 0 }];
    const [usual, gone] = (await setup.describe()).pythons;
    assert.match(usual!.version, /^3\.\d+\.\d+$/);
    assert.equal(usual!.packages, ['coursekit-1.0']);
    assert.is(gone!.version, '');
  },
);

test.run();
