import { setTimeout as sleep } from 'node:timers/promises';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import type { BenchResult } from './bench.ts';
import { LectureSite, PATIENCE_MS, runAll, STUDENTS } from './lecture-site.ts';
import { OpenPages } from './open-pages.ts';
import { ownCpuMs, percentOfCore, proportionalMb } from './process-tree.ts';

const HOSTS = Number(process.env['NBOS_HOSTS'] ?? 50);
const CELLS_EACH = Math.ceil(Number(process.env['NBOS_CELLS'] ?? 100_000) / STUDENTS);
/** A student sends so many cells at once. */
const BURST_CELLS = 4;
const SETTLE_MS = 15_000;

/**
 * A large site: each student has a notebook, a JupyterLab tab and a home page. They run many cells,
 * and then the gateway is killed. `NBOS_USERS`, `NBOS_HOSTS` and `NBOS_CELLS` change the size.
 */
export async function run(): Promise<BenchResult[]> {
  const site = new LectureSite(HOSTS);
  const results: BenchResult[] = [];
  const report = (name: string, value: number, unit: string, target?: number): void => {
    console.error(`  ${name}: ${value.toFixed(1)} ${unit}`);
    results.push({ name, value, unit, less: true, ...(target !== undefined && { target }) });
  };
  try {
    await site.start();
    await site.addStudents(STUDENTS);
    await work(site, report);
    await restart(site, report);
    return results;
  } finally {
    await site.stop();
  }
}

type Report = (name: string, value: number, unit: string, target?: number) => void;

async function work(site: LectureSite, report: Report): Promise<void> {
  const { students, gatewayPid: pid } = site;
  const settledPercent = (): Promise<number> => sleep(SETTLE_MS).then(() => percentOfCore(pid));
  const pages = new OpenPages(site.system.url);
  try {
    const idle = await settledPercent();
    report(`the gateway with ${STUDENTS} idle notebooks on ${HOSTS} hosts`, idle, '% of a core');
    await pages.addHomePages(students);
    report('with their home pages', await settledPercent(), '% of a core', 10);
    await pages.addTabs(students);
    report('with their JupyterLab tabs too', await settledPercent(), '% of a core');
    report('its memory', proportionalMb(pid), 'MB');
    const before = ownCpuMs(pid);
    for (let done = 0; done < CELLS_EACH; done += BURST_CELLS) {
      const cells = Math.min(BURST_CELLS, CELLS_EACH - done);
      await Promise.all(students.map((student) => runAll(student, 'x = 1', cells)));
      if (done % (10 * BURST_CELLS) === 0) console.error(`  ${(done + cells) * STUDENTS} cells`);
    }
    const cells = CELLS_EACH * STUDENTS;
    report(
      `its CPU for each of ${cells} cells, with the pages`,
      (ownCpuMs(pid) - before) / cells,
      'ms',
    );
    report('its memory after them', proportionalMb(pid), 'MB');
    pages.close();
  } finally {
    pages.abandon();
  }
}

async function restart(site: LectureSite, report: Report): Promise<void> {
  const { students, system } = site;
  const from = performance.now();
  await site.restartGateway();
  report('from killing it until all kernels are back', (performance.now() - from) / 1000, 's');
  report("the new gateway's CPU until then", ownCpuMs(site.gatewayPid) / 1000, 's');
  const pages = new OpenPages(system.url);
  try {
    const counts = await Promise.all(
      students.map(async (student) => {
        const { token, kernel, client } = student;
        const { session } = client;
        student.client = await NotebookClient.open(system.url, token, kernel, { session });
        const { reply } = await student.client.run('x = 1', { limitMs: PATIENCE_MS });
        return reply['status'] === 'ok' ? reply['execution_count'] : undefined;
      }),
    );
    await Promise.all([pages.addHomePages(students), pages.addTabs(students)]);
    report('until each student has her pages and a result', (performance.now() - from) / 1000, 's');
    // Each student has run one cell before the others, and one now.
    const wrong = counts.filter((count) => count !== CELLS_EACH + 2).length;
    report('notebooks that lost or repeated a cell', wrong, '', 0);
    report("the new gateway's memory", proportionalMb(site.gatewayPid), 'MB');
    pages.close();
  } finally {
    pages.abandon();
  }
}
