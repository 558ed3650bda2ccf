// time-limit: 600 s

import { spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { shellEnvForJob } from '../../../cli/live/jobs/job-kernelspec-and-env.ts';
import type { JournalLine, JournalSessionLine } from '../../../core/record/journal.ts';
import { hostCpusAndMemory } from '../../../live/agent/gpu/read-host-ram-limit.ts';
import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import { testWithPart } from '../../support/skip.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

const folder = realpathSync(mkdtempSync(join(tmpdir(), 'nbos-jobs-')));
let system: System;

test.before(async () => {
  const flags = ['--split', '--hosts', '1', '--gpus-per-host', '2', '--workspace', folder];
  system = await System.up([
    ...flags,
    ...LONG_HOST_TIMEOUT,
    '--trust-users',
    '--set',
    'jobKillMs=120000',
  ]);
});
test.after(async () => {
  await system.stop();
  rmSync(folder, { recursive: true, force: true });
});

/** Starts `nbos` in the workspace, as an argument of `wrapper` if that is given. */
function nbos(words: readonly string[], wrapper: readonly string[] = []) {
  const [program, ...rest] = [...wrapper, process.execPath, system.program, ...words];
  const env = { ...process.env, NBOS_URL: system.url, NBOS_TOKEN: system.token };
  const child = spawn(program!, rest, { cwd: folder, env });
  const [out, err]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on('data', (data) => out.push(data));
  child.stderr.on('data', (data) => err.push(data));
  const ended = once(child, 'close').then(([code]) => {
    const bytes = Buffer.concat(out);
    return { code, bytes, stdout: `${bytes}`, stderr: `${Buffer.concat(err)}` };
  });
  const prints = (text: string) =>
    system.until(text, async () => Buffer.concat(out).includes(text));
  return { child, ended, prints };
}

test('a command gets its words, GPUs, secrets and input, and returns bytes and a code', async () => {
  await system.json('/nbos/secrets/WORD', { method: 'PUT', body: '{"value":"sesame"}' });
  const script = 'echo "$CUDA_VISIBLE_DEVICES $WORD $PWD $*" >&2; cat; exit 3';
  const run = nbos([
    'run',
    '--gpus',
    '2',
    '--',
    'sh',
    '-c',
    script,
    'sh',
    '1e-3',
    '--help',
    '"é😀',
  ]);
  const input = randomBytes(300_000);
  run.child.stdin.end(input);
  const { code, bytes, stderr } = await run.ended;
  assert.is(code, 3, stderr);
  assert.ok(bytes.equals(input));
  assert.match(stderr, `0,1 sesame ${folder} 1e-3 --help "é😀\n`);
});

test("a job says when it runs in the server's folder, and names a copy of the client's", async () => {
  assert.is((await nbos(['run', '--', 'true']).ended).stderr, '');
  const post = (query: string, cwd: string) =>
    system.fetch(`/nbos/jobs${query}`, {
      method: 'POST',
      body: JSON.stringify({ command: ['true'], cwd }),
    });
  const { id } = (await (await post('?folder=1-1', folder)).json()) as JobStatus;
  const { stdout, stderr } = await nbos(['logs', '--follow', id]).ended;
  assert.match(stdout + stderr, 'only a copy of your folder');
  const detached = await nbos(['run', '--detach', '--cwd', '.', '--', 'true']).ended;
  assert.match(detached.stderr, `the working directory is ${folder}`);
  mkdirSync(join(folder, 'thesis'));
  const refused = await post('', join(folder, 'laptop', 'thesis'));
  assert.match(await refused.text(), `add --cwd ${join(folder, 'thesis')}`);
});

test('a missing program gives 127, also in JSON', async () => {
  const { code, stdout } = await nbos(['run', '--json', '--', './missing']).ended;
  const { job } = JSON.parse(stdout.trim().split('\n').at(-1)!) as { job: JobStatus };
  assert.equal([code, job.state, job.exitCode], [127, 'failed', 127]);
  assert.match(job.reason, './missing');
});

test('Ctrl-C reaches the script, and a second one cancels it', async () => {
  const script = 'trap "echo caught" INT; echo ready; while :; do sleep 0.1; done';
  const run = nbos(['run', '--', 'sh', '-c', script]);
  await run.prints('ready');
  run.child.kill('SIGINT');
  await run.prints('caught');
  run.child.kill('SIGINT');
  const { code, stderr } = await run.ended;
  assert.is(code, 143, stderr);
  assert.match(stderr, 'cancelled');
});

test('a notebook gets the GPUs that it asks for, and its outputs up to an error', async () => {
  const sources = ['%gpus 2\nimport os, nbos\nos.environ["CUDA_VISIBLE_DEVICES"]', '1 / 0', '3'];
  const cells = sources.map((source) => ({ cell_type: 'code', source, metadata: {}, outputs: [] }));
  const path = join(folder, 'report.ipynb');
  writeFileSync(path, JSON.stringify({ nbformat: 4, nbformat_minor: 4, metadata: {}, cells }));
  const { code, stderr } = await nbos(['run', 'report.ipynb']).ended;
  assert.is(code, 1);
  assert.match(stderr, 'Code cell 2 of 3 failed');
  const [first, second, third] = JSON.parse(readFileSync(path, 'utf8')).cells;
  assert.is(first.outputs.at(-1).data['text/plain'], "'0,1'");
  assert.equal([second.outputs.at(-1).ename, second.execution_count], ['ZeroDivisionError', 2]);
  assert.equal([third.outputs, third.execution_count], [[], null]);
});

test('parameters follow the tagged cell, in a copy of the notebook', async () => {
  const cells = [
    { cell_type: 'code', source: 'lr = tag = None', metadata: { tags: ['parameters'] } },
    { cell_type: 'code', source: 'print([lr, tag])', metadata: {} },
  ];
  const text = JSON.stringify({ nbformat: 4, nbformat_minor: 4, metadata: {}, cells });
  writeFileSync(join(folder, 'sweep.ipynb'), text);
  const { stdout, stderr } = await nbos('run sweep.ipynb -p lr -1.0 -r tag 007'.split(' ')).ended;
  assert.is(stdout, "[-1.0, '007']\n", stderr);
  const copy = JSON.parse(readFileSync(/Wrote (.*)/.exec(stderr)![1]!, 'utf8'));
  assert.equal(copy.metadata.papermill.parameters, { lr: -1, tag: '007' });
  assert.is(readFileSync(join(folder, 'sweep.ipynb'), 'utf8'), text);
});

test("a job inherits its shell's variables, which are neither shown nor stored readably", async () => {
  const shell = [
    'env',
    'LAB_SEED=hush-4711',
    'LAB_BOTH=shell',
    'CUDA_VISIBLE_DEVICES=7',
    'HOME=/x',
  ];
  const script =
    'echo "$(echo $LAB_SEED | cut -c6-) $LAB_BOTH $NBOS_TOKEN."; env | grep -c "DEVICES=7$\\|=/x$"; sleep 600';
  const words = 'run --name seed --env LAB_BOTH=flag -- sh -c'.split(' ');
  const run = nbos([...words, script], shell);
  await run.prints('4711 flag .\n0\n');
  assert.not.match(JSON.stringify(await system.json('/nbos/jobs')), 'hush');
  assert.is(spawnSync('grep', ['-rlD', 'skip', 'hush-4711', system.data]).status, 1);
  await nbos(['cancel', 'seed']).ended;
  await run.ended;
});

test('a shell sends no variables to a gateway on another machine', async () => {
  const json = async <T>(): Promise<T> => ({ id: 'another' }) as T;
  assert.is(await shellEnvForJob({ json }), undefined);
});

test('a job gets variables and threads, and is cancelled by name or by its time limit', async () => {
  const script = 'echo first; echo $A $OMP_NUM_THREADS; sleep 600';
  const run = nbos([...'run --name lr --cpus 1 --env A=b=c -- sh -c'.split(' '), script]);
  await run.prints('b=c 1');
  const [id] = (await nbos(['cancel', 'lr']).ended).stdout.split(' ');
  assert.is((await run.ended).code, 143);
  for (const word of [id!, 'lr'])
    assert.is((await nbos(['logs', word, '--tail', '1']).ended).stdout, 'b=c 1\n');
  assert.is((await nbos('run --time 1s -- sleep 600'.split(' ')).ended).code, 124);
});

testWithPart(
  test,
  process.platform === 'linux' ? '' : 'needs Linux',
  'Linux ranks a job by the memory above its request',
  async () => {
    const scoreOf = async (usedMb: number, requestMb: number): Promise<number> => {
      const code = `kept = b'x' * (${usedMb} << 20); print(open('/proc/self/oom_score').read())`;
      return Number(
        (await nbos(['run', '--memory', `${requestMb}M`, '--', 'python3', '-c', code]).ended)
          .stdout,
      );
    };
    const [within, above] = [
      await scoreOf(100, Math.round(hostCpusAndMemory(false).memoryMb / 4)),
      await scoreOf(20, 1),
    ];
    assert.ok(within > 0 && above > within, `${above} and ${within}`);
  },
);

const IN_TERMINAL = `
import fcntl, os, pty, struct, sys, termios
def resize(fd, *size): fcntl.ioctl(fd, termios.TIOCSWINSZ, struct.pack('HHHH', *size, 0, 0))
def expect(text, seen=b''):
    while text not in seen: seen += os.read(terminal, 4096)
pid, terminal = pty.fork()
if pid == 0:
    resize(0, 31, 91)
    os.execv(sys.argv[1], sys.argv[1:])
os.write(terminal, b'''sh -c 'stty size; until stty size | grep -q ^40; do sleep 0.1; done'; exit 7\\n''')
expect(b'31 91')
resize(terminal, 40, 100)
sys.exit(os.WEXITSTATUS(os.waitpid(pid, 0)[1]))
`;

test("a shell has a terminal that follows the size of the user's", async () => {
  const { code, stderr } = await nbos(['shell', '--gpus', '1'], ['python3', '-c', IN_TERMINAL])
    .ended;
  assert.is(code, 7, stderr);
});

/** Acts as a shell with job control. Exits with 99 if the command stops in the background. */
const STOP_BG_FG = `
import fcntl, os, signal, subprocess, sys, termios
os.setsid()
keys, terminal = os.openpty()
fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)
signal.signal(signal.SIGTTOU, signal.SIG_IGN)
def foreground():
    os.setpgid(0, 0)
    os.tcsetpgrp(terminal, os.getpid())
run = subprocess.Popen(sys.argv[1:], stdin=terminal, stdout=subprocess.PIPE, preexec_fn=foreground)
def advance(name):
    open(name, 'w').close()
    run.stdout.readline()
advance('one')
os.write(keys, bytes([26]))
os.waitpid(run.pid, os.WUNTRACED)
os.tcsetpgrp(terminal, os.getpid())
run.send_signal(signal.SIGCONT)
advance('two')
advance('three')
signal.signal(signal.SIGCHLD, lambda *_: os._exit(99))
os.write(keys, b'7\\n')
advance('four')
signal.signal(signal.SIGCHLD, signal.SIG_DFL)
os.tcsetpgrp(terminal, run.pid)
os._exit(run.wait())
`;

test('after Ctrl-Z and bg, typing does not stop the command, which reads again after fg', async () => {
  const script =
    'for f in one two three four; do until [ -e $f ]; do sleep 0.1; done; echo; done; read n; exit $n';
  const { code, stderr } = await nbos(
    ['run', '--', 'sh', '-c', script],
    ['python3', '-c', STOP_BG_FG],
  ).ended;
  assert.is(code, 7, stderr);
});

test('a job whose kernel is shut down, as on the dashboard, is cancelled', async () => {
  const run = nbos(['run', '--', 'sh', '-c', 'echo begun; sleep 600']);
  await run.prints('begun');
  const { kernel } = (await system.json<JobStatus[]>('/nbos/jobs')).at(-1)!;
  const headers = { authorization: `token ${system.token}` };
  await fetch(`${system.url}/api/kernels/${kernel}`, { method: 'DELETE', headers });
  assert.match((await run.ended).stderr, 'cancelled: it was shut down');
});

test("an interrupt from outside its terminal reaches a shell's command, not the shell", async () => {
  const post = (path: string, body: object) =>
    system.json<JobStatus & { taken: boolean }>(`/nbos/jobs${path}`, {
      method: 'POST',
      body: JSON.stringify(body),
    });
  const terminal = { rows: 24, columns: 80, name: 'dumb' };
  // The developer's own ~/.bashrc may block, as pyenv does on a stale lock.
  const env = { HOME: folder };
  const { id } = await post('', { kind: 'shell', stdin: true, terminal, env, cwd: folder });
  const data = btoa(`sh -c 'trap "exit 5" INT; : >begun; while :; do sleep 0.1; done'; exit $?\n`);
  await system.until(
    'it reads',
    async () => (await post(`/${id}/input`, { offset: 0, data })).taken,
  );
  await system.until('it runs', async () => existsSync(join(folder, 'begun')));
  await post(`/${id}/interrupt`, {});
  assert.is((await nbos(['logs', id, '--follow']).ended).code, 5);
});

test('a detached job outlives the gateway, and its log has every line once', async () => {
  const script = 'echo one; until [ -e go ]; do sleep 0.1; done; echo two; touch done; sleep 600';
  const id = (await nbos(['run', '--detach', '--', 'sh', '-c', script]).ended).stdout.trim();
  const logs = nbos(['logs', id, '--follow']);
  await logs.prints('one');
  system.kill((await system.status()).gateway.pid);
  writeFileSync(join(folder, 'go'), '');
  await system.until('the job goes on', async () => existsSync(join(folder, 'done')));
  await system.start(['gateway', '--port', new URL(system.url).port]);
  await logs.prints('two');
  assert.is((await nbos(['cancel', id]).ended).code, 0);
  const { code, stdout } = await logs.ended;
  assert.equal([code, stdout], [143, 'one\ntwo\n']);
  assert.match((await nbos(['jobs']).ended).stdout, new RegExp(`${id} +admin +cancelled +143`));
  await system.until('no kernel is left', async () => (await system.status()).kernels.length === 0);
});

test('other users see no job, and a removed user leaves none', async () => {
  const post = (body: object): RequestInit => ({ method: 'POST', body: JSON.stringify(body) });
  const { token } = await system.json<{ token: string }>('/nbos/tokens', post({ name: 'ann' }));
  const asAnn = (path: string, init: RequestInit = {}): Promise<Response> =>
    fetch(`${system.url}/nbos/jobs${path}`, {
      ...init,
      headers: { authorization: `token ${token}` },
    });
  const [other] = await system.json<JobStatus[]>('/nbos/jobs');
  assert.equal(await (await asAnn('')).json(), []);
  assert.is((await asAnn(`/${other!.id}/log`)).status, 404);
  const cancel = (user: string) =>
    nbos(['cancel', '--all', '--user', user], ['env', `NBOS_TOKEN=${token}`]).ended;
  assert.equal([(await cancel('admin')).code, (await cancel('ann')).code], [1, 0]);
  assert.is((await asAnn('', post({ command: [] }))).status, 400);
  assert.is((await asAnn('', post({ command: ['ls'], cwd: 'missing' }))).status, 400);
  const { id } = (await (await asAnn('', post({ command: ['sleep', '600'] }))).json()) as JobStatus;
  assert.is((await system.fetch(`/nbos/jobs/${id}/input`, post({ end: true }))).status, 403);
  await system.json('/nbos/tokens/ann', { method: 'DELETE' });
  assert.is((await system.fetch(`/nbos/jobs/${id}`)).status, 404);
  assert.not(existsSync(join(system.data, 'gateway', 'job-logs', id)));
});

test('the journal has what a plan needs to queue a job, and its time limit as estimate', async () => {
  const flags = '--gpus 1 --cpus 1 --time 7min --name planned'.split(' ');
  assert.is((await nbos(['run', ...flags, '--', 'true']).ended).code, 0);
  const text = await (await system.fetch('/nbos/journal')).text();
  const lines: JournalLine[] = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  const named = lines.findLast((line) => line.t === 'session' && line.path.includes('planned'));
  const { session, job } = named as JournalSessionLine;
  const { cpus, timeMs, sharesGpu, jobsInLine, machine } = job!;
  assert.equal([cpus, timeMs, sharesGpu, jobsInLine], [1, 420_000, false, 4]);
  assert.is(machine.cpus, hostCpusAndMemory(false).cpus);
  // An earlier kernel may have had the same session number.
  const later = lines.slice(lines.indexOf(named!));
  const estimates = later.flatMap((line) =>
    line.t === 'event' && line.event.kind === 'cell-submitted' && line.event.session === session
      ? line.event.expectedMs
      : [],
  );
  assert.equal(estimates, [420_000]);
  const planned = await nbos('plan --target delay.p99<1h --policies shared --seeds 1'.split(' '))
    .ended;
  // Kernels keep the one replica that they had on this site of one host.
  assert.match(planned.stdout, /^shared +1 /m, planned.stdout + planned.stderr);
});

test.run();
