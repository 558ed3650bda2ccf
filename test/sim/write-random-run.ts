import type { ReportName } from '../../core/record/columns.ts';
import { REPORTS } from '../../core/record/columns.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { randomRun } from '../core/random-run.ts';

/** Program: `write-random-run SEED FOLDER` writes every report of the random run of that seed. */
const [seed, folder] = process.argv.slice(2);
const reports = Object.keys(REPORTS) as ReportName[];
await simulateToFolder({ ...randomRun(Number(seed)), out: folder!, reports });
