import type { DoctorFinding, FindingSeverity } from './finding.ts';

const MARKS: Readonly<Record<FindingSeverity, string>> = {
  ok: 'ok',
  warning: 'warning',
  problem: 'PROBLEM',
};
const MARK_WIDTH = 8;
const CHECK_WIDTH = 14;

/** Formats a finding as one line, with the advice on a second line. */
export function findingText({ check, level, found, todo }: DoctorFinding): string {
  const line = `${MARKS[level].padEnd(MARK_WIDTH)}${check.padEnd(CHECK_WIDTH)}${found}`;
  const indent = ' '.repeat(MARK_WIDTH + CHECK_WIDTH);
  return todo === '' ? `${line}\n` : `${line}\n${indent}→ ${todo}\n`;
}

/** The summary line: the numbers of problems and warnings. */
export function findingsSummaryText(findings: readonly DoctorFinding[]): string {
  const count = (wanted: FindingSeverity): number =>
    findings.filter(({ level }) => level === wanted).length;
  const [problems, warnings] = [count('problem'), count('warning')];
  const written = (number: number, word: string): string =>
    `${number} ${word}${number === 1 ? '' : 's'}`;
  return `${written(problems, 'problem')}, ${written(warnings, 'warning')}\n`;
}
