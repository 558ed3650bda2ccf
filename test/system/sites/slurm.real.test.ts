// time-limit: 600 s
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { missingForSlurm, OneNodeSlurm } from '../../experiments/slurm.ts';
import { PROGRAM } from '../../support/program.ts';
import { PROJECT_ROOT, skipAloud, testWithPart } from '../../support/skip.ts';
import { missingDebianJupyter } from '../clients/python.ts';
import type { NotebookClient } from '../e2e/notebook-client.ts';
import { System } from '../e2e/system.ts';

const GUIDE = readFileSync(join(PROJECT_ROOT, 'docs', 'slurm.md'), 'utf8');
const COMMAND = /```sh\n(.*)\n```/.exec(GUIDE)![1]!;
const SCRIPT = 'live/slurm/nbos-slurm';
const MISSING = missingForSlurm() || missingDebianJupyter;
const NOBODY = { uid: 65_534, gid: 65_534 };
/** Only root can run a checkout or a Node that lies in root's home. */
const IS_PUBLIC = spawnSync(process.execPath, ['--check', PROGRAM], NOBODY).status === 0;
const WAIT_MS = 240_000;

interface LoginNode {
  slurm: OneNodeSlurm;
  system: System;
  /** Runs a command line that starts the gateway, and waits until it serves. */
  start(line: string): Promise<ChildProcess>;
  /** `ID STATE` of each job */
  jobs(): string;
  untilNoJob(): Promise<unknown>;
}

/** Lays out a home with NotebookOS below npm's prefix, and a kernelspec of another language. */
function install(home: string): void {
  const installed = join(home, '.local/lib/node_modules/notebookos');
  const other = join(home, '.local/share/jupyter/kernels/other');
  for (const each of [join(installed, 'dist/cli'), join(home, 'notebooks'), other])
    mkdirSync(each, { recursive: true });
  cpSync(join(PROJECT_ROOT, SCRIPT), join(installed, SCRIPT));
  writeFileSync(join(home, '.npmrc'), `prefix=${home}/.local\nupdate-notifier=false\n`);
  const argv = ['python3', '-m', 'ipykernel_launcher', '-f', '{connection_file}'];
  const spec = { argv, display_name: 'Other', language: 'other' };
  writeFileSync(join(other, 'kernel.json'), JSON.stringify(spec));
  execFileSync('chown', ['-R', `${NOBODY.uid}:${NOBODY.gid}`, home]);
  symlinkSync(PROGRAM, join(installed, 'dist/cli/main.js'));
}

/** Runs `body` beside a private Slurm. `options` are the value of NBOS_SLURM_SET. */
async function onLoginNode(options: string, body: (node: LoginNode) => Promise<void>) {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-slurm-'));
  chmodSync(folder, 0o755);
  const home = join(folder, 'home');
  install(home);
  const [slurm, system] = [new OneNodeSlurm(folder), System.on(home)];
  const env = {
    HOME: home,
    PATH: `${dirname(process.execPath)}:/usr/bin:/bin`,
    SLURM_CONF: join(folder, 'slurm.conf'),
    NBOS_TOKEN: system.token,
    NBOS_SLURM_GPUS: '0',
    NBOS_SLURM_LISTEN: `127.0.0.1:${await findFreePort()}`,
    NBOS_SLURM_SET: options,
  };
  let gateway: ChildProcess | undefined;
  const start = async (line: string): Promise<ChildProcess> => {
    const how = { ...NOBODY, cwd: join(home, 'notebooks'), env };
    const child = spawn('sh', ['-c', `exec ${line}`], how);
    gateway = child;
    system.output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (text: Buffer) => (system.output += text));
    const url = (): string | undefined => /^ready (\S+)\n/m.exec(system.output)?.[1];
    await system.until('the gateway serves', async () => url() ?? child.exitCode, WAIT_MS);
    assert.is(child.exitCode, null, system.output);
    system.url = url()!;
    return child;
  };
  const jobs = (): string => slurm.call('squeue', ['--noheader', '--format=%A %T']).trim();
  const untilNoJob = () => system.until('no job is left', async () => jobs() === '', WAIT_MS);
  try {
    await slurm.start(2);
    await body({ slurm, system, start, jobs, untilNoJob });
  } finally {
    if (gateway?.kill('SIGKILL')) await once(gateway, 'exit');
    await slurm.stop();
    system.url = '';
    await system.stop();
    if (process.env['NBOS_KEEP'] === undefined) rmSync(folder, { recursive: true });
  }
}

async function otherLanguage(system: System): Promise<{ id: string; client: NotebookClient }> {
  const request = { method: 'POST', body: JSON.stringify({ name: 'other' }) };
  const { id } = await system.json<{ id: string }>('/api/kernels', request);
  return { id, client: await system.client(id) };
}

function withSlurm(name: string, body: () => Promise<void>): void {
  if (MISSING !== '' || IS_PUBLIC) testWithPart(test, MISSING, name, body);
  else skipAloud(test, name, 'only root can read this checkout or Node, and root is refused');
}

function nightly(name: string, body: () => Promise<void>): void {
  if (process.env['NBOS_SLURM_NIGHTLY'] === '1') withSlurm(name, body);
  else skipAloud(test, name, 'it takes minutes: set NBOS_SLURM_NIGHTLY=1');
}

withSlurm("the guide's command holds a job only while a kernel is awake", () =>
  onLoginNode('emptyHostHoldMs=1000 withoutGatewayMs=10000', async (node) => {
    const { system, start, jobs, untilNoJob } = node;
    const gateway = await start(COMMAND);
    const { id, client } = await system.notebook({});
    assert.is(jobs(), '');
    const code = 'import os; x = 41; print(os.environ["HOME"], os.getuid())';
    assert.match((await client.run(code)).text, `${system.data} ${NOBODY.uid}\n`);
    assert.match(jobs(), /^\d+ RUNNING$/);

    const slept = await system.nbos(['sleep', id]);
    assert.is(slept.status, 0, slept.stderr);
    await untilNoJob();
    assert.match((await client.run('print(x + 1)')).text, /^42$/m);
    assert.match(jobs(), /^\d+ RUNNING$/);

    gateway.kill('SIGINT');
    await untilNoJob();
  }),
);

nightly('kernels move to a successor before the time limit', () =>
  onLoginNode('', async ({ system, start, jobs }) => {
    await start(COMMAND.replace(/--time=\S+/, '--time=3'));
    const [python, other] = [await system.notebook({}), await otherLanguage(system)];
    for (const { client } of [python, other]) await client.run('x = 41');
    const first = jobs();
    await system.until('the first job ends', async () => !jobs().includes(first), WAIT_MS);
    assert.is((await python.client.run('print(x + 1)')).text, '42\n');
    assert.match((await other.client.run('print("x" in dir())')).text, /are lost.*False/s);
  }),
);

nightly('a killed gateway leaves no job, and the next one has its kernels', () =>
  onLoginNode('withoutGatewayMs=10000', async ({ slurm, system, start, jobs, untilNoJob }) => {
    const partition = (state: string): string =>
      slurm.call('scontrol', ['update', 'PartitionName=all', `State=${state}`]);
    const run = async (id: string, code: string): Promise<string> =>
      (await (await system.client(id)).run(code)).text;
    let gateway = await start(COMMAND);
    const [python, other] = [await system.notebook({}), await otherLanguage(system)];
    partition('DOWN');
    python.client.execute('1').done.catch(() => undefined);
    await system.until('a job is queued', async () => jobs().includes('PENDING'));
    gateway.kill('SIGKILL');
    await untilNoJob();

    partition('UP');
    gateway = await start(COMMAND);
    for (const { id } of [other, python]) await run(id, 'x = 41');
    await system.nbos(['sleep', python.id]);
    gateway.kill('SIGKILL');
    await untilNoJob();

    await start(COMMAND);
    assert.match(await run(python.id, 'print(x + 1)'), /^42$/m);
    assert.match(await run(other.id, 'print("x" in dir())'), /variables are lost.*False/s);
  }),
);

test.run();
