import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { HOST_REFUSALS } from '../core/delay-reasons.ts';
import { pluralize } from '../core/number-text.ts';
import { isFailureOutcome } from '../core/status/cell-or-job-outcome.ts';
import { outcomeLabel, STATE_LABELS } from '../core/status/state-labels.ts';
import type { CellRecord } from '../live/protocol/api/admin-types.ts';
import { CellOutputView } from './cell-output.tsx';
import {
  type CellPhase,
  cellName,
  cellWaitAndOutcomeText,
  STEP_LABELS,
  waitTimeText,
} from './display-text.ts';
import type { CellView } from './model/view-types.ts';

const PARTS: Readonly<Record<CellPhase, string>> = {
  wait: 'waiting',
  prepare: 'preparing',
  run: 'your code',
  pause: STATE_LABELS.suspended,
  finish: 'saving and replying',
};

interface CellProps {
  cell: CellView;
  /** the cell's source code, message id and state from the gateway; undefined if unavailable */
  record: CellRecord | undefined;
  /** URL path of the cell's output; '' if unavailable */
  path: string;
  isFirst: boolean;
  /** the page's address names this cell */
  isChosen: boolean;
}

/** One cell: its steps from submission to reply, why it waited, and its output. */
export function CellDetails({ cell: logged, record, path, isFirst, isChosen }: CellProps) {
  // The journal lacks the end of a cell during a restart, which the kernel's log may still have.
  const isKnownBetter = logged.outcome?.is === 'unknown' && record?.outcome !== undefined;
  const cell = isKnownBetter ? { ...logged, outcome: record.outcome } : logged;
  const { state, outcome = { is: 'unknown' }, steps } = cell;
  const hasBegun = state?.is !== 'waiting' || steps.some(({ step }) => step === 'run');
  const code = (record?.code ?? '').trim();
  const [line = ''] = code.split('\n');
  // Ask the gateway for a cell's output only while its details are open.
  const isShown = useSignal(isFirst);
  const total = cell.steps.reduce((sum, { ms }) => sum + ms, 0);
  const details = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    if (isChosen) details.current?.scrollIntoView({ block: 'nearest' });
  }, [isChosen]);
  return (
    <details
      ref={details}
      class="cell"
      open={isShown.value}
      onToggle={({ currentTarget }) => {
        isShown.value = currentTarget.open;
      }}
    >
      <summary>
        <span class={`status ${state?.is ?? (isFailureOutcome(outcome) ? 'failed' : '')}`}>
          {state ? STATE_LABELS[state.is] : outcomeLabel(outcome)}
        </span>
        <span class="number" title={`cell_index ${cell.cell} in cells.csv`}>
          {cellName(cell)}
        </span>
        <code>{line}</code>
        <span class="time">{waitTimeText(total)}</span>
      </summary>
      {isShown.value && (
        <>
          {code !== '' && (
            // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must scroll the code
            <pre class="output code" tabIndex={0}>
              {code}
            </pre>
          )}
          <Way cell={cell} total={total} />
          <p>{cellWaitAndOutcomeText(cell)}</p>
          {cell.refusals.length > 0 && <Refusals cell={cell} />}
          {path !== '' && hasBegun && <CellOutputView path={path} isOpen={state !== undefined} />}
        </>
      )}
    </details>
  );
}

/** A stacked bar of the cell's step durations, with a legend. */
function Way({ cell, total }: { cell: CellView; total: number }) {
  const parts = (Object.keys(PARTS) as CellPhase[]).flatMap((part) => {
    const steps = cell.steps.filter(({ step }) => STEP_LABELS[step][0] === part);
    const ms = steps.reduce((sum, step) => sum + step.ms, 0);
    return ms === 0 ? [] : [{ part, ms }];
  });
  return (
    <>
      <div class="way" aria-hidden="true">
        {cell.steps.map(({ step, ms }) => {
          const [part, words] = STEP_LABELS[step];
          const title = `${words}: ${waitTimeText(ms)}`;
          return <i key={step} class={part} style={{ flexGrow: ms / total }} title={title} />;
        })}
      </div>
      <ul class="parts">
        {parts.map(({ part, ms }) => (
          <li key={part} class={part}>
            {PARTS[part]} {waitTimeText(ms)}
          </li>
        ))}
      </ul>
    </>
  );
}

/** Hosts that could not serve the cell when it began to wait. */
function Refusals({ cell }: { cell: CellView }) {
  return (
    <ul class="refusals">
      {cell.refusals.length > 0 && <li class="help">When it joined the queue:</li>}
      {cell.refusals.map(({ host, why, hasReplica }) => (
        <li key={host}>
          <b>{host}</b> {HOST_REFUSALS[why]}
          {hasReplica && ' (has a replica)'}
        </li>
      ))}
      {cell.unlistedHosts > 0 && (
        <li>{pluralize(cell.unlistedHosts, 'more host')}: not recorded</li>
      )}
    </ul>
  );
}
