/**
 * Notebooks and jobs of several users on a system that is damaged all the time:
 * `npm run soak -- MINUTES [NOTEBOOKS] [HOSTS]`. Exits with 1 when a cell or job was lost, ran too
 * often or failed without need, when a cell ran after a failed one, or when the system holds more
 * processes, sockets, timers or files at the end than at the start. The hosts share pretend GPUs
 * where this machine can have them.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pluralize } from '../../../core/number-text.ts';
import type { TokenRecord } from '../../../live/protocol/api/admin-types.ts';
import { percentile } from '../../bench/live-peers.ts';
import { missingMachine, onPretendMachine, setMachine } from '../../gpu/pretend-machine.ts';
import { System } from '../e2e/system.ts';
import {
  AS_SERVICE,
  DAMAGES,
  type Damage,
  mayEndCells,
  RESTARTS,
  recovered,
  SITES,
  type Site,
  useVoters,
} from './damage.ts';
import { growth, type Held, held, probeInto } from './held.ts';
import { JOB_USERS, SoakJobs } from './jobs.ts';
import { keepLogs } from './keep-logs.ts';
import { ARCHIVED_AFTER_MS, ASLEEP_AFTER_MS, HAS_GPUS, Notebook, pick, WORK } from './notebook.ts';
import { UNDO_STATES } from './time-travel.ts';

const USERS = ['ann', 'ben', 'cem', 'dia', 'eva'];
/** Each host has room for three of the notebooks' models. */
const GPU_SIZES_MB = [4_096, 2_560];
/** Longer than an unused HTTP connection stays open. */
const POLL_MS = 15_000;
/** What is still there after so many polls counts as left behind. */
const MAX_POLLS = 10;

async function start(workspace: string, home: string, site: Site): Promise<System> {
  probeInto(workspace);
  // Terminals are login shells, and must not run the developer's profile.
  process.env['HOME'] = home;
  const options = [
    'maxSubscriptionRatio=1000',
    `hibernateAfterMin=${ASLEEP_AFTER_MS / 60_000}`,
    `standbyWarmMin=${ASLEEP_AFTER_MS / 2 / 60_000}`,
    `forgetAfterDays=${ARCHIVED_AFTER_MS / 86_400_000}`,
    'storeCheckMs=60000',
    `undoStates=${UNDO_STATES}`,
  ].flatMap((option) => ['--set', option]);
  const users = ['--trust-users', '--workspace', workspace];
  const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
    process.once(signal, () => void system.stop().finally(() => process.exit(130)));
  const up = ['up', '--port', '0', '--enable-faults', '--split', '--hosts', String(site.hosts)];
  if (!site.hasStore) up.push('--store', 'none');
  if (HAS_GPUS) {
    // Parking then copies nothing, so the models take no memory of this machine.
    setMachine({ park_mb_per_s: 4_000 });
    up.push('--gpu-device', 'nvidia', '--python', process.env['NBOS_TEST_PYTHON']!);
  }
  await system.start([...up, ...users, ...options], AS_SERVICE);
  return system;
}

async function tokenOf(system: System, name: string): Promise<string> {
  const request = { method: 'POST', body: JSON.stringify({ name, admin: false }) };
  return (await system.json<TokenRecord>('/nbos/tokens', request)).token!;
}

/** The users take turns, and every second notebook needs a GPU. */
async function open(system: System, tokens: readonly string[], count: number) {
  const notebooks: Notebook[] = [];
  for (let at = 0; at < count; at++)
    notebooks.push(await Notebook.open(system, tokens[at % tokens.length]!, Number(at % 2 === 0)));
  return notebooks;
}

/** Checks and removes all notebooks; returns what was wrong with them. */
async function close(system: System, notebooks: readonly Notebook[]): Promise<string[]> {
  for (const notebook of notebooks) await notebook.check();
  for (const { id } of (await system.status()).kernels)
    await system.json(`/api/kernels/${id}?final`, { method: 'DELETE' });
  return notebooks.flatMap(({ wrong }) => wrong);
}

/** One damage, and the time from its start until the site was whole again. */
interface Episode {
  kind: Damage;
  from: number;
  to: number;
}

async function damage(system: System, site: Site, jobs: SoakJobs, until: number, wrong: string[]) {
  const done: Episode[] = [];
  let due: Damage[] = [];
  // The last gateway and agents live for a quarter of the time, so that their leaks can show.
  const lastRestartAt = until - (until - Date.now()) / 4;
  while (Date.now() < until) {
    await sleep(5_000 + Math.random() * 15_000);
    // Every kind has its turn before any is repeated.
    if (due.length === 0)
      due = (process.env['NBOS_DAMAGES']?.split(',') ?? Object.keys(DAMAGES)) as Damage[];
    const kind = pick(due);
    due = due.filter((each) => each !== kind);
    const from = Date.now();
    if (RESTARTS.includes(kind) && from > lastRestartAt) continue;
    try {
      if (!(await DAMAGES[kind](system, site, jobs))) continue;
      await recovered(system, site);
      done.push({ kind, from, to: Date.now() });
    } catch (error) {
      // The notebooks go on without more damage, and are checked at the end all the same.
      wrong.push((error as Error).message);
      break;
    }
    console.log(`${new Date(from).toISOString()} ${kind}; whole after ${Date.now() - from} ms`);
  }
  return done;
}

/** Cells and jobs that failed although no damage during their life could have ended them. */
function needless(
  notebooks: readonly Notebook[],
  jobs: SoakJobs,
  episodes: readonly Episode[],
  site: Site,
) {
  const harmful = episodes.filter(({ kind }) => mayEndCells(kind, site));
  const lost = jobs.results
    .filter(({ cause }) => cause === 'host-lost')
    .map(({ id, reason, startedAt, endedAt }) => ({
      from: Date.parse(startedAt!),
      to: Date.parse(endedAt!),
      text: `job ${id}: ${reason}`,
    }));
  return [...notebooks.flatMap(({ failures }) => failures), ...lost]
    .filter((cell) => !harmful.some(({ from, to }) => from <= cell.to && cell.from <= to))
    .map(({ to, text }) => `${new Date(to).toISOString()} failed without need: ${text}`);
}

/** What the system holds once `isSettled` is content with the last two polls. */
async function settled(system: System, isSettled: (now: Held, earlier: Held) => boolean) {
  let earlier: Held | undefined;
  for (let poll = 1; ; poll++) {
    await sleep(POLL_MS);
    const now = await held(system);
    if (poll === MAX_POLLS || (earlier !== undefined && isSettled(now, earlier))) return now;
    earlier = now;
  }
}

function tally(words: readonly string[]): string {
  const count = (word: string): number => words.filter((each) => each === word).length;
  return [...new Set(words)].map((word) => `${count(word)} ${word}`).join(', ');
}

function reportCells(notebooks: readonly Notebook[]): void {
  const outcomes = notebooks.flatMap((notebook) => notebook.outcomes);
  const times = notebooks.flatMap(({ replyMs }) => replyMs);
  const [p50, p99, max] = [0.5, 0.99, 1].map((share) => percentile(times, share).toFixed(0));
  console.log(`${outcomes.length} cells: ${tally(outcomes)}`);
  console.log(`until the reply: median ${p50} ms, 99th percentile ${p99} ms, longest ${max} ms`);
  console.log(`woken from sleep: ${notebooks.reduce((sum, { wakes }) => sum + wakes, 0)} times`);
  for (const what of ['undos', 'forks', 'queues', 'debuggers', 'gpuCells'] as const)
    console.log(`${what} checked: ${notebooks.reduce((sum, each) => sum + each[what], 0)}`);
  console.log(`from the store: ${notebooks.reduce((sum, each) => sum + each.restores, 0)} times`);
}

function reportHeld(before: Held, after: Held): void {
  console.log('at the start → at the end');
  for (const [title, { length }] of after.things)
    console.log(`  ${title}: ${before.things.get(title)?.length} → ${length}`);
  for (const [id, heapMb] of after.heapMb)
    console.log(`  ${id}: heap: ${before.heapMb.get(id)?.toFixed(1)} → ${heapMb.toFixed(1)} MB`);
}

const [minutes = 60, count = 30, hosts = 4] = process.argv.slice(2).map(Number);
const site = SITES[hosts];
if (!(minutes > 0 && count >= 1) || site === undefined) {
  console.error(
    'Expected numbers above 0, and 1 to 4 hosts: npm run soak -- MINUTES [NOTEBOOKS] [HOSTS]',
  );
  process.exit(2);
}
if (missingMachine !== '') console.log(`the GPUs are simulated, and not shared: ${missingMachine}`);
else if (!HAS_GPUS) {
  const gpuMb = Array.from({ length: hosts }, () => GPU_SIZES_MB).flat();
  const machine = { cards: gpuMb.length, gpuMb, showsOutput: true };
  process.exit((await onPretendMachine(process.argv.slice(1), machine)).status);
}
const workspace = mkdtempSync(join(tmpdir(), 'nbos-soak-'));
// Not in the workspace, because the system keeps secrets in the home directory.
const home = mkdtempSync(join(tmpdir(), 'nbos-soak-home-'));
const system = await start(workspace, home, site);
const wrong: string[] = [];
try {
  if (site.hasVoters) await useVoters(system, workspace);
  const tokens = await Promise.all(USERS.map((name) => tokenOf(system, name)));
  const jobTokens = await Promise.all(JOB_USERS.map((name) => tokenOf(system, name)));
  const jobs = new SoakJobs(system, jobTokens, workspace);
  // Threads, links and folders that are made on first use shall be there at the start.
  const first = await open(system, tokens, USERS.length);
  for (const work of WORK) await Promise.all(first.map((notebook) => notebook.cell(work)));
  wrong.push(...(await close(system, first)));
  const before = await settled(system, (a, b) => growth(a, b).length + growth(b, a).length === 0);
  const notebooks = await open(system, tokens, count);
  const until = Date.now() + minutes * 60_000;
  const work = notebooks.map((notebook) => notebook.work(until));
  work.push(jobs.work(minutes));
  const damages = await damage(system, site, jobs, until, wrong);
  await Promise.all(work);
  wrong.push(...(await close(system, notebooks)), ...needless(notebooks, jobs, damages, site));
  console.log(
    `${minutes} minutes, ${pluralize(hosts, 'host')}, ${count} notebooks, ${Math.min(count, USERS.length)} users`,
  );
  console.log(`${damages.length} damages: ${tally(damages.map(({ kind }) => kind))}`);
  reportCells(notebooks);
  const { results } = jobs;
  const retries = results.reduce((sum, { restarts }) => sum + restarts, 0);
  console.log(
    `${results.length} jobs, ended by: ${tally(results.map(({ cause }) => cause!))}; ${retries} retries`,
  );
  console.log(`looking for leaks, for up to ${(MAX_POLLS * POLL_MS) / 1000} s`);
  const after = await settled(system, (now) => growth(before, now).length === 0);
  reportHeld(before, after);
  await jobs.check();
  wrong.push(...growth(before, after), ...jobs.wrong);
} finally {
  if (wrong.length > 0) keepLogs(system);
  const left = await system.stop();
  for (const folder of [workspace, home]) rmSync(folder, { recursive: true });
  if (left.length > 0) wrong.push(`processes left behind: ${left.join(' ')}`);
}
for (const each of wrong) console.log(`WRONG ${each}`);
console.log(wrong.length === 0 ? 'nothing lost, twice or left behind' : `${wrong.length} faults`);
process.exit(wrong.length === 0 ? 0 : 1);
