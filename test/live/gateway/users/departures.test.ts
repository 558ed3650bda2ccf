import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { createBackup, writeBackup } from '../../../../live/gateway/backup.ts';
import { LiveKernel } from '../../../../live/gateway/control/kernels/kernel.ts';
import { KernelTable } from '../../../../live/gateway/control/kernels/kernel-table.ts';
import { KernelLifecycleState } from '../../../../live/gateway/control/kernels/lifecycle-state.ts';
import { mergeDomainAliases } from '../../../../live/gateway/control/merge-user-aliases.ts';
import { quotasFile } from '../../../../live/gateway/control/quotas.ts';
import { UsageHistory } from '../../../../live/gateway/control/usage-history.ts';
import { domainAliasOf } from '../../../../live/gateway/grants/unix-accounts.ts';
import { UserSecretStore } from '../../../../live/gateway/grants/user-secrets.ts';
import { HTTP_LIMITS } from '../../../../live/gateway/http/limits.ts';
import { openUserTokenStore } from '../../../../live/gateway/users/user-tokens.ts';
import { ACCOUNTS_SCHEMA } from '../../../../live/protocol/grants/account-and-dataset-settings.ts';
import { refuses, works } from '../../../cli/live/run-here.ts';
import { errorOf } from '../../protocol/wire/eventually.ts';
import { type Served, served } from '../server/http-server.ts';

const test = suite('users who leave, and users with two names');
const log = pino({ level: 'silent' });
const [ANN, HEIR] = ['ann-1', 'ann-2'].map((id) => ({ issuer: 'https://id', client: 'c', id }));
let data: string;
let secrets: UserSecretStore;
let http: Served;

const secretsIn = (folder: string): Promise<UserSecretStore> =>
  UserSecretStore.open(
    join(folder, 'gateway', 'secrets.json'),
    { publicKey: 'p', secretKey: 's' },
    HTTP_LIMITS,
    log,
  );
const env = () => ({ NBOS_URL: http.server.url, NBOS_TOKEN: http.token });
const token = (...words: string[]) => works(['token', ...words], env());
const logIn = (subject = ANN, name = 'ann') =>
  http.users.vouched(name, false, 'openid', 1, subject);
const refusalOf = async (login: Promise<unknown>) => (await errorOf(login)).message;

test.before.each(async () => {
  data = mkdtempSync(join(tmpdir(), 'nbos-people-'));
  mkdirSync(join(data, 'gateway'));
  secrets = await secretsIn(data);
  http = await served({ secrets, limits: { readyWaitMs: 1 } });
});
test.after.each(async () => {
  await http.stop();
  rmSync(data, { recursive: true });
});

/** Ann has logged in, and has a token, a file and a secret. Returns the token. */
async function settledAnn(): Promise<string> {
  await logIn();
  const own = (await token('add', 'ann')).trim();
  writeFileSync(join(http.folder, 'ann', 'diary.txt'), 'mine');
  await secrets.set('ann', 'HF_TOKEN', 'hers');
  return own;
}

test('a removal ends everything, and nobody gets the name with its files', async () => {
  const own = await settledAnn();
  await token('remove', 'ann');
  assert.is(http.users.withToken(own), undefined);
  assert.equal(secrets.list('ann'), []);
  for (const login of [
    () => logIn(HEIR),
    () => logIn(ANN),
    () => logIn(ANN, 'ann.married'),
    () => http.users.vouched('ann', false, 'jupyterhub', 1),
  ])
    assert.match(await refusalOf(login()), /^ann was removed on/);
  assert.match(await refusalOf(http.users.add('ann', false, 1, 'late', true)), /was removed/);
  await refuses(['token', 'add', 'ann'], env(), /was removed.*nbos token release ann/s);
  await refuses(['token', 'release', 'ann'], env(), /directory of ann has files/);

  renameSync(join(http.folder, 'ann'), join(data, 'archive'));
  http.admin.retained = ['k1'];
  await refuses(['token', 'add', 'ann'], env(), /was removed/);
  await token('release', 'ann');
  assert.equal(http.admin.retained, []);
  assert.is((await logIn(HEIR)).user.id, 'ann');
});

test('a removal without hosts says what is done and what remains, and can be repeated', async () => {
  const own = await settledAnn();
  const { admin, service } = http;
  const ended: string[] = [];
  service.remove = async (id) => void ended.push(id);
  admin.state.ready = false;
  for (const _ of [1, 2])
    await refuses(['token', 'remove', 'ann'], env(), /no access any more.*may still run.*again/s);
  assert.equal([http.users.withToken(own), secrets.list('ann'), ended], [undefined, [], []]);
  admin.state.ready = true;
  admin.kernelsOf = () => (ended.includes('k1') ? [] : ['k1']);
  await token('remove', 'ann');
  await refuses(['token', 'remove', 'ann'], env(), /^user-unknown/);
  assert.equal(ended, ['k1']);
});

test('the same person comes back with her files, but without old tokens', async () => {
  const own = await settledAnn();
  http.admin.retained = ['k1'];
  await token('release', 'ann', '--keep-files');
  await logIn(HEIR);
  assert.equal([http.users.withToken(own), secrets.list('ann')], [undefined, []]);
  assert.equal(http.admin.retained, ['k1']);
  assert.is(readFileSync(join(http.folder, 'ann', 'diary.txt'), 'utf8'), 'mine');
  await refuses(['token', 'release', 'admin', '--keep-files'], env(), /owns this system/);
  await refuses(['token', 'release', 'nobody'], env(), /^user-unknown/);
});

test('replacing a token or ending a login does not free the name', async () => {
  await settledAnn();
  await token('remove', 'ann', '--label', '');
  await token('remove', 'ann', '--label', 'openid');
  assert.match(await refusalOf(logIn(HEIR)), /belongs to another account/);
  assert.is(secrets.list('ann').length, 1);
  await logIn();
  await token('remove', 'ann', '--keep-kernels');
  assert.equal(secrets.list('ann'), []);
  assert.match(await refusalOf(logIn(HEIR)), /belongs to another account/);
  await logIn();

  await token('add', 'bob');
  writeFileSync(join(http.folder, 'bob', 'notes.txt'), 'his');
  await token('remove', 'bob', '--keep-kernels');
  assert.match(await refusalOf(logIn(HEIR, 'bob')), /bob was removed/);
  await token('add', 'bob');
});

test('NAME and NAME@domain are one user, unless the site gives them two accounts', async () => {
  const users = { bo: 'bob', 'cy@lab.test': 'cy' };
  const settings = ACCOUNTS_SCHEMA.parse({ domain: 'Lab.test', users });
  const names = ['ann', 'ann@lab.test', 'cy', 'bo', 'ann@else.test', 'admin@lab.test', 'admin'];
  assert.equal(
    names.map((name) => domainAliasOf(name, settings) ?? ''),
    ['ann@lab.test', 'ann', 'cy@lab.test', '', '', '', ''],
  );
  const site = { twinOf: (name: string) => domainAliasOf(name, settings) };
  const { users: all } = await openUserTokenStore(join(data, 'keys'), '', true, 10, site);
  await all.vouched('ann@lab.test', false, 'openid', 1, ANN);
  assert.is((await all.add('ann', false)).name, 'ann@lab.test');
  assert.is((await all.vouched('ann', false, 'jupyterhub', 1)).user.id, 'ann@lab.test');
  await all.remove(all.nameFor('ann'));
  assert.match(await refusalOf(all.vouched('ann', false, 'jupyterhub', 1)), /was removed/);
});

test('two users of 0.2.0 on one account become one, with all that they had', async () => {
  const [keys, folder, long] = [join(data, 'keys'), join(data, 'gateway'), 'ann@lab.test'];
  const before = (await openUserTokenStore(keys)).users;
  const made = [await before.add('ann', false), await before.add(long, false)];
  await before.vouched(long, false, 'openid', 1);
  const { salt, tokens } = JSON.parse(readFileSync(join(keys, 'tokens.json'), 'utf8'));
  tokens.at(-1).subject = ANN;
  writeFileSync(join(keys, 'tokens.json'), JSON.stringify({ v: 1, salt, tokens }));
  await secrets.set('ann', 'KEY', 'short');
  await secrets.set(long, 'KEY', 'long');
  await secrets.set(long, 'OTHER', 'only');
  const own = { ann: { gpus: 1 }, [long]: { gpus: 4, kernels: 2 } };
  quotasFile(folder, log).write({ v: 1, own, days: { 1: { ann: 1, [long]: 2 } } });
  const history = () => new UsageHistory({ folder: join(folder, 'usage'), log });
  const usage = history();
  for (const user of ['ann', long]) usage.add(user, Date.parse('2026-03-09'), 3600);
  usage.save();

  const settings = ACCOUNTS_SCHEMA.parse({ domain: 'lab.test' });
  const open = () =>
    openUserTokenStore(keys, '', true, 10, { twinOf: (name) => domainAliasOf(name, settings) });
  await mergeDomainAliases(folder, { ...(await open()), secrets, accounts: undefined }, log);
  const { users } = await open();
  assert.equal(users.twins(), []);
  for (const each of made) assert.is(users.withToken(each.token)?.user.id, 'ann');
  assert.match(await refusalOf(users.vouched(long, false, 'openid', 1, HEIR)), /another account/);
  const { KEY, KEY_OLD, OTHER } = (await secretsIn(data)).valuesOf('ann');
  assert.equal([[KEY, KEY_OLD].sort(), OTHER], [['long', 'short'], 'only']);
  const quotas = quotasFile(folder, log).read()!;
  assert.equal([quotas.own, quotas.days], [{ ann: { gpus: 1, kernels: 2 } }, { 1: { ann: 3 } }]);
  assert.equal(history().between('2026-03-09', '2026-03-09'), [
    { month: '2026-03', user: 'ann', gpuHours: 2 },
  ]);
  const kernel = new LiveKernel(
    new KernelLifecycleState({ kernel: 'k', userId: long } as never),
    0,
  );
  new KernelTable(String, (user) => users.nameFor(user)).add(kernel);
  assert.is(kernel.meta.userId, 'ann');
});

test('a restore names its users and their missing secrets, and so do their kernels', async () => {
  await (await openUserTokenStore(join(data, 'keys'))).users.add('ann', false);
  await secrets.set('ann', 'HF_TOKEN', 'hf_value');
  await secrets.set('ann', 'FORMER', 'x');
  await secrets.remove('ann', 'FORMER');
  const [file, next] = [join(data, 'backup'), join(data, 'next')];
  await writeBackup(file, await createBackup(data, { hosts: [], store: 'none' }));
  const said = await works(['restore', file, '--data', next], process.env);
  assert.match(said, /can get in again: admin, ann\.\n.*\n.*\n {2}ann lacks HF_TOKEN\n/);

  const restored = await secretsIn(next);
  const kernelOf = (userId: string, createdAt = 0) => ({
    meta: { userId, createdAt },
    notices: { hasSlept: false },
  });
  const noteFor = (kernel: object): string => restored.names.notesFor(kernel as never).join('');
  const kernel = kernelOf('ann');
  assert.match(noteFor(kernel), /secret HF_TOKEN was removed, or lost in a restore/);
  assert.is(noteFor(kernel), '');
  kernel.notices.hasSlept = true;
  assert.match(noteFor(kernel), /HF_TOKEN .* lacks it now/);
  assert.equal([kernel, kernelOf('bob'), kernelOf('ann', Date.now())].map(noteFor), ['', '', '']);
  await restored.set('ann', 'HF_TOKEN', 'again');
  assert.not.match(noteFor(kernelOf('ann')), /HF_TOKEN/);
});

test.run();
