import { type BenchResult, costRatio, median } from './bench.ts';
import { LectureSite, runAll, STUDENTS, type Student } from './lecture-site.ts';
import { ownCpuMs } from './process-tree.ts';

const ROUNDS = Number(process.env['NBOS_BENCH_ROUNDS'] ?? 3);
const CELLS = 3;
const FEW = Math.round(STUDENTS / 10);

/**
 * The gateway's CPU time for a cell when a whole lecture presses Run All on eight GPUs, against a
 * tenth of it. Each cell holds a GPU for 50 ms. The small group presses ten times, so that both run
 * the same number of cells.
 */
export async function run(): Promise<BenchResult[]> {
  const site = new LectureSite(1);
  const msPerCell = async (students: readonly Student[], times: number): Promise<number> => {
    const before = ownCpuMs(site.gatewayPid);
    for (let time = 0; time < times; time++)
      await Promise.all(students.map((student) => runAll(student, 'sleep 50', CELLS)));
    return (ownCpuMs(site.gatewayPid) - before) / (students.length * CELLS * times);
  };
  try {
    await site.start();
    await site.addStudents(STUDENTS);
    const few = site.students.slice(0, FEW);
    await msPerCell(few, 5);
    const small: number[] = [];
    const large: number[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      small.push(await msPerCell(few, 10));
      large.push(await msPerCell(site.students, 1));
    }
    const name = `a cell when ${STUDENTS} students press Run All, against ${FEW}`;
    return [costRatio(name, median(large), median(small), 'ms', 1.5)];
  } finally {
    await site.stop();
  }
}
