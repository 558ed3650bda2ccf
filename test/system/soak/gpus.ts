/**
 * Ten users share four pretend GPUs: `npm run soak:gpus -- MINUTES [shared|fair]`, as root. Exits
 * with 1 if a process is killed, a variable is lost, a whole GPU is occupied, or an idle kernel
 * keeps a GPU from a waiting cell. Everything in this mix can be parked.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import seedrandom from 'seedrandom';
import { nvidiaGpus } from '../../../live/agent/gpu/nvidia-smi.ts';
import type { TokenRecord } from '../../../live/protocol/api/admin-types.ts';
import { KERNEL_DEATH_LOG_MESSAGE } from '../../../live/protocol/exit-diagnosis.ts';
import { missingMachine, onPretendMachine, setMachine } from '../../gpu/pretend-machine.ts';
import { type Message, NotebookClient, textOf } from '../e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../e2e/system.ts';
import { BUTTON, LIBRARY, TORCH_WORK, WORK } from './gpu-cells.ts';
import { keepLogs } from './keep-logs.ts';

const USERS = 10;
/** The others use the driver directly, so that the test fits a small machine. */
const TORCH_USERS = 3;
const GPUS = 4;
/** A user's model of 4 GB, with the contexts of the kernel, a script and two jobs. */
const MAX_USER_MB = 6_500;
/** Running neighbours can make a cell fail for memory this often. Its next run has a whole GPU. */
const MAX_SHARED_FAILURES = 2;
const CELL_MS = 600_000;
/** A condition counts as a fault once it has lasted this long. Parking takes a few seconds. */
const GRACE_MS = 20_000;
const minutes = Number(process.argv[2] ?? 30);
const policy = process.argv[3] ?? 'shared';
const faults = new Set<string>();
const counts: Record<string, number> = {};

function count(what: string): void {
  counts[what] = (counts[what] ?? 0) + 1;
}

async function open(system: System, name: string): Promise<NotebookClient> {
  const asked = { method: 'POST', body: JSON.stringify({ name }) };
  const { token } = await system.json<TokenRecord>('/nbos/tokens', asked);
  const response = await fetch(`${system.url}/api/kernels`, {
    method: 'POST',
    headers: { authorization: `token ${token}`, 'content-type': 'application/json' },
    body: JSON.stringify({ name: 'python3', env: { KERNEL_GPUS: '1' } }),
  });
  if (!response.ok) throw new Error(`no kernel: ${await response.text()}`);
  const { id } = (await response.json()) as { id: string };
  return NotebookClient.open(system.url, token!, id);
}

async function work(client: NotebookClient, user: number, until: number): Promise<void> {
  const random = seedrandom(String(user));
  const kinds = Object.entries({ ...WORK, ...(user < TORCH_USERS && TORCH_WORK) });
  const run = async (kind: string, code: string, failures = 0): Promise<string> => {
    const { text, reply } = await client.run(code, { limitMs: CELL_MS });
    if (text.includes('on a GPU that it shared') && failures < MAX_SHARED_FAILURES) {
      count(`cells that ran out of shared memory: ${kind}`);
      return run(kind, code, failures + 1);
    }
    if (reply['status'] !== 'ok' || text.includes('process was replaced'))
      throw new Error(`${kind}: ${reply['ename']} ${reply['evalue']}\n${text}`);
    count(`cells: ${kind}`);
    return text;
  };
  const click = async (): Promise<void> => {
    const id = /button (\w+)/.exec(await run('button', BUTTON))![1];
    await sleep(random() * 15_000);
    const data = { method: 'custom', content: { event: 'click' } };
    const sent = client.send('shell', 'comm_msg', { comm_id: id, data });
    const isAnswer = ({ parent_header }: Message): boolean => parent_header.msg_id === sent;
    await client.next(
      (each) => isAnswer(each) && each.content['execution_state'] === 'idle',
      CELL_MS,
    );
    const text = textOf(client.received.filter(isAnswer));
    if (!text.includes('clicked')) throw new Error(`callback: ${text}`);
    await run('button', 'button.close(); del button');
  };
  await run('setup', LIBRARY);
  await run(
    'setup',
    'import gpu, multiprocessing, os, sys, threading, time, tiny\ncells, jobs, blocks = 0, [], {}',
  );
  for (let cell = 0; Date.now() < until; cell++) {
    const [kind, code] = kinds[Math.floor(random() * kinds.length)]!;
    const checks = `assert cells == ${cell}, 'a variable was lost'\ngpu.check(jobs, ${policy === 'fair' ? 'True' : 'False'})`;
    await run(kind, `${checks}\n${code}\ncells += 1`);
    if (random() < 0.1) await click();
    await sleep(random() * 15_000);
  }
}

/** Programs outside NotebookOS come and go. One that finds no room just ends. */
async function intrude(until: number): Promise<void> {
  const random = seedrandom('outside');
  while (Date.now() < until) {
    const env = { ...process.env, CUDA_VISIBLE_DEVICES: String(Math.floor(random() * GPUS)) };
    const code = `import time, tiny; tiny.load(${Math.ceil(random() * 1_000)}); time.sleep(20)`;
    await once(
      spawn(process.env['NBOS_TEST_PYTHON']!, ['-c', code], { env, stdio: 'ignore' }),
      'exit',
    );
    count('outside programs');
    await sleep(5_000);
  }
}

async function watch(system: System, until: number): Promise<void> {
  let since = new Map<string, number>();
  for (; Date.now() < until; await sleep(1_000)) {
    const { kernels } = await system.status();
    const cells = kernels.flatMap(({ queue }) => queue.slice(0, 1));
    const running = cells.filter(({ reason }) => reason === '').length;
    const conditions = kernels.flatMap(({ id, queue, replicas }) => {
      if (queue.length === 0 && replicas.some(({ kept }) => kept?.state === 'stuck'))
        return [`the idle kernel ${id} is stuck`];
      const isInLine = /waiting for 1 GPU/.test(queue[0]?.reason ?? '');
      // With sharing, a cell may rightly wait for its own GPU while others are unused.
      return isInLine && running < (policy === 'fair' ? GPUS : 1)
        ? [`a cell of ${id} waits beside an unused GPU`]
        : [];
    });
    count(`polls with ${running} running cells`);
    since = new Map(conditions.map((each) => [each, since.get(each) ?? Date.now()]));
    for (const [condition, at] of since)
      if (Date.now() - at > GRACE_MS && !faults.has(condition)) {
        faults.add(condition);
        console.log(condition);
        for (const { id, queue, replicas } of kernels)
          console.log(
            id.slice(0, 8),
            JSON.stringify(replicas[0]?.kept),
            queue[0]?.reason ?? 'idle',
          );
      }
  }
}

async function readRecords(system: System): Promise<void> {
  const journal = await (await system.fetch('/nbos/journal')).text();
  for (const [, what] of journal.matchAll(
    /"(execution-parked|execution-yielded|unparkable|restored|rebuilt)"/g,
  ))
    count(`journal: ${what}`);
  // The status shows a cell as running while its host parks a neighbour for it.
  const waits = [...journal.matchAll(/"deviceLoadMs":(\d+)/g)].map(([, ms]) => Number(ms));
  counts['longest wait for parking, restoring or rebuilding, ms'] = Math.max(0, ...waits);
  const logs = join(system.data, 'logs');
  for (const name of readdirSync(logs).filter((each) => each.endsWith('.ndjson')))
    for (const line of readFileSync(join(logs, name), 'utf8').split('\n')) {
      if (line.includes(KERNEL_DEATH_LOG_MESSAGE)) faults.add(line);
      if (!/"level":("warn"|"error"|40|50)/.test(line)) continue;
      const { msg, reason = '', task = '' } = JSON.parse(line);
      count(`warning: ${msg} ${reason}${task}`);
    }
}

async function soak(): Promise<void> {
  setMachine({ park_mb_per_s: 4_000, start_ms: 300 });
  const workspace = mkdtempSync(join(tmpdir(), 'nbos-gpu-soak-'));
  const system = await System.up([
    ...['--hosts', '1', '--replicas', '1', '--policy', policy, ...LONG_HOST_TIMEOUT],
    ...['timeSliceMs=5s', `parkedMb=${USERS * MAX_USER_MB}`].flatMap((option) => ['--set', option]),
    ...['--trust-users', '--workspace', workspace, '--python', process.env['NBOS_TEST_PYTHON']!],
    ...['--gpu-device', ...(await nvidiaGpus()).map(({ uuid }) => uuid)],
  ]);
  try {
    const clients = [];
    for (let user = 0; user < USERS; user++) clients.push(await open(system, `user${user}`));
    const until = Date.now() + minutes * 60_000;
    const working = clients.map((client, user) =>
      work(client, user, until).catch(({ message }) => faults.add(`user${user}: ${message}`)),
    );
    await Promise.all([watch(system, until), policy === 'shared' && intrude(until), ...working]);
    await readRecords(system);
  } finally {
    if (faults.size > 0) keepLogs(system);
    for (const pid of await system.stop()) faults.add(`process ${pid} is left`);
    rmSync(workspace, { recursive: true, force: true });
  }
}

if (process.env['NBOS_TEST_PRETEND'] === '1') {
  await soak();
  for (const [what, times] of Object.entries(counts).sort()) console.log(`${times}\t${what}`);
  console.log([...faults, `${faults.size} faults in ${minutes} minutes`].join('\n'));
  process.exitCode = Number(faults.size > 0);
} else {
  if (missingMachine !== '') throw new Error(missingMachine);
  const { status, output } = await onPretendMachine(process.argv.slice(1), { gpus: GPUS });
  console.log(output);
  process.exitCode = status;
}
