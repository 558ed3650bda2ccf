import {
  caveatsOf,
  pinReason,
  unsavedCellsText,
  unsavedStateText,
} from '../log/reasons-to-keep-process.ts';
import { unsavedForShortageText } from '../log/state-loss-texts.ts';
import type { SavedStateReport } from '../wire/messages.ts';

/**
 * Whether a kernel's variables are safe. The toolbar, the dashboard, `nbos kernels`,
 * `nbos.status()`, the metrics and the alerts all show this one answer.
 */
export interface SavingStatus {
  readonly state: SavingState;
  /** human-readable explanation of the state; '' if the state is `saved` */
  readonly reason: string;
}

/** The label that users see for each saving state; see docs/reference/saving-rules.md. */
export const SAVING_LABELS = {
  saved: 'State saved',
  caveats: 'Saved with caveats',
  verifying: 'State written',
  unverified: 'Not verified',
  lagging: 'Partly saved',
  pinned: 'Pinned',
  incomplete: 'Not fully restored',
  failed: 'Verification failed',
  'not-saved': 'State not saved',
  unsupported: 'State not saved',
} as const;

export type SavingState = keyof typeof SAVING_LABELS;

/** Derives a kernel's saving status from its report. If several states apply, the worst wins. */
export function savingStatus(language: string, report: SavedStateReport): SavingStatus {
  const { verification } = report;
  const lag = unsavedCellsText(report);
  const check = report.verificationLacksMemory
    ? 'will be verified when memory is free for a second process'
    : 'will be verified before the kernel hibernates or moves';
  const problems: [SavingState, string | false][] = [
    ['unsupported', language !== 'python' && 'only the variables of Python kernels are saved'],
    ['not-saved', pinReason(report, 'unrecorded') || unsavedForShortageText(report)],
    ['failed', pinReason(report, 'unverified')],
    ['incomplete', report.unloaded ?? ''],
    ['pinned', unsavedStateText(report)],
    ['lagging', lag !== '' && `the changes of ${lag} are not saved yet`],
    ['caveats', caveatsOf(report)[0] ?? ''],
    ['verifying', verification === 'pending' && `the variables are written, and ${check}`],
    [
      'unverified',
      verification !== 'passed' &&
        report.stateBytes > 0 &&
        'some variables were written, but not compared with a loaded copy',
    ],
  ];
  const [state, reason] = problems.find(([, reason]) => reason) ?? ['saved', ''];
  return { state, reason: reason || '' };
}

/** Whether a kernel's saving state appears in lists and the toolbar, and not only in its details. */
export function savingNeedsAttention({ state }: SavingStatus): boolean {
  return !['saved', 'caveats', 'verifying', 'unverified', 'unsupported'].includes(state);
}

/**
 * What the toolbar and the dashboard say beside a notebook about its variables; undefined if there
 * is nothing to say.
 */
export function savingBadge(
  saving: SavingStatus,
  caveats: readonly string[],
): SavingStatus | undefined {
  if (savingNeedsAttention(saving)) return saving;
  return caveats.length > 0 ? { state: 'caveats', reason: caveats[0]! } : undefined;
}
