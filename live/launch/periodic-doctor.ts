import { execFile } from 'node:child_process';
import { PeriodicTimer } from '../../util/async/periodic.ts';
import { type SiteProblem, writeDoctorProblems } from '../../util/files/doctor-problems-file.ts';
import type { DoctorFinding } from '../doctor/finding.ts';
import { selfCommandLine } from './child-processes.ts';

const EVERY_MS = 600_000;
const LIMIT_MS = 300_000;

/**
 * Runs `nbos doctor --quick` now and then, for the administrators' page. It is a process of its
 * own, so that a hanging mount cannot block this one's file threads.
 */
export function startPeriodicDoctor(config: string, data: string): void {
  const [node, ...words] = [
    ...selfCommandLine(),
    'doctor',
    '--quick',
    '--json',
    '--config',
    config,
  ];
  const round = (): void => {
    execFile(node!, words, { timeout: LIMIT_MS, killSignal: 'SIGKILL' }, (_, output) => {
      writeDoctorProblems(data, problemsIn(output)).catch(({ message }) =>
        process.stderr.write(`nbos: the doctor's findings were not written: ${message}\n`),
      );
    });
  };
  new PeriodicTimer(EVERY_MS, round).unref();
  round();
}

function problemsIn(output: string): SiteProblem[] {
  try {
    return (JSON.parse(output) as DoctorFinding[])
      .filter(({ level }) => level !== 'ok')
      .map(({ check, found, todo }) => ({ what: `Doctor, ${check}: ${found}.`, advice: todo }));
  } catch {
    return [{ what: 'The doctor did not finish.', advice: 'Run sudo nbos doctor to see why.' }];
  }
}
