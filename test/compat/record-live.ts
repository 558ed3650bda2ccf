// Has a release run a small site, and packs all that it stored for live-data.slow.test.ts.
// Usage: node dist/test/compat/record-live.js BUILT_CHECKOUT COMMIT
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { GatewayVoter } from '../../live/agent/links/gateway-voter.ts';
import type { recordCosts } from '../../live/doctor/gpu/measured-costs.ts';
import type { InvitationList } from '../../live/protocol/keys/invitation-list.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import {
  CELLS,
  FILE_TEXT,
  GPU_COSTS,
  LAB_SETTING,
  LAB_WORKSPACE,
  LIFE_DAYS,
  notebookWith,
  RENTING,
  SECRET,
  type SharedNotebook,
  type SiteFacts,
  surfaceOf,
  VOTER_STATE,
} from './live-site.ts';

const [checkout = '', commit = ''] = process.argv.slice(2);
if (commit === '') throw new Error('usage: record-live.js BUILT_CHECKOUT COMMIT');
const site = mkdtempSync(join(tmpdir(), 'nbos-site-'));
const system = System.on(join(site, 'data'));
// A link, so that the stored settings name no path of this checkout.
const JUPYTERLAB = join(site, 'jupyterlab');
symlinkSync(join(PROJECT_ROOT, '.cache', 'jupyter'), JUPYTERLAB);
const manifest = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8'));
system.program = join(checkout, manifest.bin.nbos);

// Kernels remember their interpreter, so it must exist on every machine that runs the test.
const PYTHON = ['--python', '/usr/bin/python3'];

async function nbos(...words: string[]): Promise<string> {
  const { status, stdout, stderr } = await system.nbos(words, 240_000);
  if (status !== 0) throw new Error(`nbos ${words.join(' ')}: ${stderr}`);
  return stdout;
}

async function send<T>(token: string, method: string, path: string, body: object): Promise<T> {
  const headers = { authorization: `token ${token}`, 'content-type': 'application/json' };
  const response = await fetch(system.url + path, { method, headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
  return (response.status === 204 ? undefined : await response.json()) as T;
}

/** Opens a notebook, runs the cells and waits until the store has the variables. */
async function notebook(token: string, path: string, cells = CELLS): Promise<string> {
  const session = { path, name: '', type: 'notebook', kernel: { name: 'python3' } };
  const { kernel } = await send<{ kernel: { id: string } }>(
    token,
    'POST',
    '/api/sessions',
    session,
  );
  const client = await NotebookClient.open(system.url, token, kernel.id);
  for (const cell of cells) {
    const { reply } = await client.run(cell);
    if (reply['status'] !== 'ok') throw new Error(JSON.stringify(reply));
  }
  client.close(true);
  await system.until('the store has it', async () => (await system.kernel(kernel.id)).store?.saved);
  return kernel.id;
}

/** Fills the formats that came with backups. Returns the id of the archived kernel. */
async function keepUp(): Promise<string> {
  await nbos('quota', 'ann', '--kernels', '5');
  const archived = await notebook(system.token, 'archived.ipynb');
  await nbos('sleep', archived);
  const list = join(system.data, 'gateway', 'stored-kernels.json');
  await system.untilAvailable('the kernel is archived', async () =>
    readFileSync(list, 'utf8').includes(archived),
  );
  await send(system.token, 'POST', '/nbos/traces/tiny', { sessions: 1, hours: 1, pauses: 1 });
  const workload = { name: 'played', trace: 'tiny', speed: 600, oversize: 'clip' };
  await send(system.token, 'POST', '/nbos/workloads', workload);
  const state = async (): Promise<string> =>
    (await system.json<{ state: string }>('/nbos/workloads/played')).state;
  await system.until('the workload is done', async () => (await state()) === 'done', 240_000);
  await nbos('backup', join(site, 'backup'), '--data', system.data);

  const module = pathToFileURL(join(checkout, 'dist/live/agent/links/gateway-voter.js')).href;
  const release: { GatewayVoter: typeof GatewayVoter } = await import(module);
  mkdirSync(join(site, 'voter'));
  await (await release.GatewayVoter.open(join(site, 'voter'))).keep(VOTER_STATE);
  return archived;
}

/** Runs a notebook and shuts its kernel down. Returns the notebook's path. */
async function closeNotebook(): Promise<string> {
  const path = 'closed.ipynb';
  const cells = [{ cell_type: 'raw', source: 'x', metadata: {} }];
  const content = { nbformat: 4, nbformat_minor: 5, metadata: {}, cells };
  await send(system.token, 'PUT', `/api/contents/${path}`, { type: 'notebook', content });
  await send(system.token, 'DELETE', `/api/kernels/${await notebook(system.token, path)}`, {});
  return path;
}

/** Fills the formats that came with merged saves. */
async function shareNotebook(token: string, path: string): Promise<SharedNotebook> {
  const file = `/api/contents/${path}`;
  await send(token, 'PUT', file, notebookWith(['a', 'b']));
  const read = await fetch(system.url + file, { headers: { authorization: `token ${token}` } });
  const { metadata } = ((await read.json()) as { content: { metadata: object } }).content;
  await send(system.token, 'PUT', file, notebookWith(['a', 'b', 'c']));
  const kernel = await notebook(token, path, ['import time']);
  const client = await NotebookClient.open(system.url, token, kernel);
  const code = 'print("unsaved", 6 * 7, flush=True); time.sleep(3600)';
  const { done } = client.execute(code, { metadata: { cellId: 'long' } });
  await client.printed('unsaved 42');
  await send(system.token, 'POST', `/api/kernels/${kernel}/interrupt`, {});
  await done;
  client.close(true);
  const cells = await system.json<{ msgId: string }[]>(`/nbos/kernels/${kernel}/cells`);
  return { path, metadata, kernel, msgId: cells.at(-1)!.msgId };
}

/** Fills the formats that came with jobs. Returns the id of the job. */
async function runJob(token: string): Promise<string> {
  await send(token, 'PUT', '/nbos/secrets/API_KEY', { value: SECRET });
  const job = { command: ['sh', '-c', 'echo from a job; exit 3'], gpus: 0 };
  const { id } = await send<{ id: string }>(token, 'POST', '/nbos/jobs', job);
  const status = () => system.json<{ exitCode: number }>(`/nbos/jobs/${id}`);
  await system.until('the job has ended', async () => (await status()).exitCode === 3);

  const module = pathToFileURL(join(checkout, 'dist/live/protocol/keys/invitation-list.js')).href;
  const release: { InvitationList: typeof InvitationList } = await import(module);
  const invitations = new release.InvitationList(join(system.data, 'keys'));
  await invitations.add(SECRET, Date.now() + LIFE_DAYS * 86_400_000);
  return id;
}

/** Has ann change her settings in JupyterLab, and run `nbos login`. */
async function personalize(token: string): Promise<void> {
  await send(token, 'PUT', LAB_SETTING.path, { raw: LAB_SETTING.raw });
  await send(token, 'PUT', `/lab/api/workspaces/${LAB_WORKSPACE.metadata.id}`, LAB_WORKSPACE);
  const env = { ...process.env, XDG_STATE_HOME: join(site, 'state') };
  execFileSync(process.execPath, [system.program, 'login', system.url], { env, input: token });
}

/** Has the release store what its doctor measures on a GPU, if it can. */
async function measureGpu(): Promise<void> {
  const module = join(checkout, 'dist/live/doctor/gpu/measured-costs.js');
  if (!existsSync(module)) return;
  const release: { recordCosts: typeof recordCosts } = await import(pathToFileURL(module).href);
  await release.recordCosts(system.data, GPU_COSTS);
}

/** Runs a site of one host, whose gateway lists the host of each kernel. Returns its kernel. */
async function runSingleHost(): Promise<string> {
  const single = System.on(join(site, 'single'));
  single.program = system.program;
  const place = ['--port', '0', '--workspace', join(site, 'workspace')];
  const gateway = await single.start([
    'up',
    ...place,
    '--hosts',
    '1',
    '--store',
    'none',
    ...PYTHON,
  ]);
  try {
    const { id, client } = await single.notebook();
    for (const cell of CELLS) await client.run(cell);
    client.close(true);
    const list = join(single.data, 'gateway', 'kernel-hosts.json');
    await single.untilAvailable('its host is listed', async () =>
      readFileSync(list, 'utf8').includes(id),
    );
    return id;
  } finally {
    gateway.kill('SIGTERM');
    await once(gateway, 'exit');
  }
}

/** Runs a gateway whose program can neither start nor stop a machine. Returns the machine's id. */
async function runRentingSite(): Promise<string> {
  const renting = System.on(join(site, 'renting'));
  renting.program = system.program;
  const gateway = await renting.start([
    ...RENTING,
    '/bin/false',
    ...PYTHON,
    '--workspace',
    join(site, 'workspace'),
  ]);
  try {
    const list = join(renting.data, 'gateway', 'rented-hosts.json');
    await renting.untilAvailable('the machine is listed', async () =>
      /"host":\s*"h1"/.test(readFileSync(list, 'utf8')),
    );
    return 'h1';
  } finally {
    gateway.kill('SIGTERM');
    await once(gateway, 'exit');
  }
}

try {
  const help = await nbos('--help', '--all');
  const [hasUpkeep, hasJobs] = [help.includes('nbos backup'), help.includes('nbos jobs')];
  const hasLab = help.includes('nbos login');
  const hasExec = help.includes('nbos exec');
  mkdirSync(join(site, 'workspace'));
  const settings = ['forgetAfterDays=0.00005', `mostTokenDays=${LIFE_DAYS}`];
  if (hasJobs) settings.push(`jobDays=${LIFE_DAYS}`);
  if (hasExec) settings.push(`keepDeletedDays=${LIFE_DAYS}`);
  const later = [
    '--trust-users',
    ...settings.flatMap((each) => ['--set', each]),
    ...LONG_HOST_TIMEOUT,
  ];
  const gateway = await system.start([
    ...['up', '--port', '0', '--hosts', '4', '--workspace', join(site, 'workspace')],
    ...PYTHON,
    ...(hasLab ? ['--jupyterlab', JUPYTERLAB] : []),
    ...(hasUpkeep ? later : []),
  ]);
  const wish = { name: 'ann', ...(hasUpkeep ? { days: LIFE_DAYS } : {}) };
  const { token } = await send<{ token: string }>(system.token, 'POST', '/nbos/tokens', wish);
  await nbos('hosts', 'drain', 'h4');
  const home = hasUpkeep ? 'ann/' : '';
  const file = `${home}notes.txt`;
  const content = { type: 'file', format: 'text', content: FILE_TEXT };
  await send(token, 'PUT', `/api/contents/${file}`, content);
  const admin = await notebook(system.token, 'admin.ipynb');
  const kept = hasJobs ? ['number = 41', '%keep early'] : [];
  const ann = await notebook(token, `${home}ann.ipynb`, [...kept, ...CELLS]);
  const closed = hasExec ? { closed: await closeNotebook() } : {};
  const merges = existsSync(join(checkout, 'dist/live/gateway/contents/last-seen-versions.js'));
  const shared = merges ? { shared: await shareNotebook(token, `${home}shared.ipynb`) } : {};
  const surface = await surfaceOf(system, admin);
  const job = hasJobs ? { job: await runJob(token) } : {};
  const kernels = { admin, ann, ...(hasUpkeep ? { archived: await keepUp() } : {}) };
  if (hasLab) await personalize(token);
  await measureGpu();
  const single = hasLab ? { single: await runSingleHost() } : {};
  const listsRentals = existsSync(
    join(checkout, 'dist/live/gateway/control/hosts/rented-machines-file.js'),
  );
  const rented = listsRentals ? { rented: await runRentingSite() } : {};
  const facts: SiteFacts = {
    token,
    file,
    kernels,
    hasUpkeep,
    ...job,
    ...single,
    ...rented,
    ...closed,
    ...shared,
  };
  writeFileSync(join(site, 'facts.json'), JSON.stringify(facts));
  gateway.kill('SIGTERM');
  await once(gateway, 'exit');

  const out = join(PROJECT_ROOT, 'test', 'data', 'releases', commit, 'live');
  mkdirSync(out, { recursive: true });
  writeFileSync(join(out, 'surface.txt'), `${[...new Set(surface)].sort().join('\n')}\n`);
  // Diagnostics and virtual environments name the paths of the machine that ran this.
  // A host's ballast and overflow file are megabytes of random bytes, which it writes anew.
  const left = ['logs', 'LOG', 'LOG.old', '.nbos', 'jupyterlab', 'ballast', 'overflow'].map(
    (name) => `--exclude=${name}`,
  );
  execFileSync('tar', ['-czf', join(out, 'site.tar.gz'), ...left, '-C', site, '.']);
} finally {
  await system.stop();
  if (existsSync(site)) rmSync(site, { recursive: true });
}
