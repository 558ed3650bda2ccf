import { textTable } from '../../../util/text/text-table.ts';
import {
  isSameCellSender,
  SENDER_KINDS,
  SENDER_LABELS,
  senderOf,
} from '../../protocol/log/cell-sender.ts';
import { formatUtcDay } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import {
  pinsOf,
  unsavedCellsText,
  variablesWithAutograd,
} from '../../protocol/log/reasons-to-keep-process.ts';
import { MAX_CHANGED_NAMES } from '../../protocol/log/undo-history.ts';
import { historyCommandOf } from '../../protocol/log/undo-history-command.ts';
import type { StateMetadata, StateOrigin } from '../../protocol/log/undo-history-format.ts';
import type { UndoPlan } from './plan-variable-undo.ts';
import {
  caveatsToCarryOver,
  describeStateGaps,
  type RestoreSelection,
  sizeText,
  type TargetState,
  truncatedListText,
  writtenFiles,
} from './target-state.ts';

/** The texts that `%undo`, `%restore`, `%keep` and `%states` print under their cell. */

export const UNDO_USAGE_TEXT = `\
%undo               restore the variables as they were before the last cell
%undo 12            as they were after cell [12]
%undo NAME          as they were at "%keep NAME", or at a shutdown
%restore x from 12  only x, as it was after cell [12], at "%keep NAME", or is in other.ipynb
... --force         also if something would be lost
%keep NAME          keep the current state until it is dropped
%states             list the states that are kept
%states drop NAME   drop a named state
%states clear       drop all states, also the named ones`;

/** The id of the saved hashes of the user's modules, which a state has only if it uses some. */
const OWN_MODULES = 'ambient:own-modules';
const TODAYS_CODE = 'Your own modules keep any edits that you have made since then.';

/** The output of `%states`: a table of the states to which the kernel can return. */
export function statesTableText({ history, condition }: KernelLogStateMachine): string {
  const { states, head, limits, bytes } = history;
  if (limits.states === 0 && states.length === 0) return 'No earlier state is kept yet.';
  const notes: string[] = [];
  const row = (
    state: string,
    { code, changed }: StateOrigin,
    condition: StateMetadata,
  ): string[] => {
    const gaps = describeStateGaps(condition);
    if (gaps.length > 0) notes.push(...gaps);
    const names = changed.length < MAX_CHANGED_NAMES ? changed : [...changed.slice(0, -1), '…'];
    return [
      `${state}${gaps.length > 0 ? ' *' : ''}`,
      sizeText(condition.stateBytes),
      code,
      names.join(', '),
    ];
  };
  const rows = [
    ...states.map(({ label, condition }) => row(label.name ?? `${label.count}`, label, condition)),
    row(`${head.count} (now)`, head, condition),
  ];
  return [
    textTable(['state', 'size', 'after the cell', 'which changed'], rows, { right: [1], width: 0 }),
    ...(notes.length > 0
      ? [`* Not saved whole: ${truncatedListText([...new Set(notes)], '; ')}.`]
      : []),
    ...history.ofShutdowns.map(
      ({ label }) => `${label.name} is kept until ${formatUtcDay(label.until!)}.`,
    ),
    `Earlier states take ${sizeText(bytes)} on disk beyond the current one. ` +
      `The limits are ${limits.states} states and ${sizeText(limits.bytes)}.`,
  ].join('\n');
}

/** The output of a successful `%undo`: what was restored, removed and lost. */
export function undoSummaryText(
  log: KernelLogStateMachine,
  target: TargetState,
  plan: UndoPlan,
  isFinal: boolean,
): string {
  const { restored, removed, untouched, losses, gaps, replacesProcesses, delta } = plan;
  const graphs = variablesWithAutograd(target.condition).filter(
    (name) => !variablesWithAutograd(delta).includes(name),
  );
  // An id in an untouched variable is also wrong once its object has been loaded again.
  const differences = caveatsToCarryOver(target.condition)
    .filter(({ variable }) => replacesProcesses || (variable !== '' && restored.length > 0))
    .map(({ reason }) => reason);
  for (const { kind, variable, reason } of pinsOf(target.condition))
    if (kind === 'opaque' && restored.includes(variable)) differences.push(reason);
  const lag = unsavedCellsText(target.condition);
  const when = lag === '' ? target.when : `before ${lag}`;
  const line = (what: string, all: readonly string[], separator?: string): string[] =>
    all.length === 0 ? [] : [`${what}: ${truncatedListText(all, separator)}.`];
  return [
    ...(target.selection === undefined
      ? [
          `The variables are as they were ${when}.`,
          ...line('Restored', restored),
          ...line('Removed', removed),
          ...(restored.length + removed.length + gaps.length > 0
            ? []
            : [unchangedText(log, target)]),
        ]
      : selectionLines(target.selection, when)),
    ...(target.selection ? [] : othersCellsLines(otherClientsUndoneCells(log, target, plan))),
    ...line('Left as they are, because they cannot be saved', untouched),
    ...line('Not stopped, and still using the objects from before the undo', plan.running, '; '),
    ...line('Lost', losses, '; '),
    ...line('Missing from that state', gaps, '; '),
    ...line('Without their autograd graph', graphs),
    ...line('May differ from that state', [...new Set([...plan.worse, ...differences])], '; '),
    ...line(
      'Open again with their newer content (plain files write on from their old position)',
      writtenFiles(delta.units),
    ),
    ...(target.isBeforeRestart && target.units.has(OWN_MODULES) ? [TODAYS_CODE] : []),
    ...(replacesProcesses ? ['They are in a new process.'] : []),
    'Files, installed packages and network effects are not undone.' +
      (isFinal ? '' : ` To return: %undo ${log.history.head.count}`),
  ].join('\n');
}

/** The cells of other clients whose changes an undo takes back, oldest first. */
export function otherClientsUndoneCells(
  { history, running }: KernelLogStateMachine,
  { count: to, isBeforeRestart }: TargetState,
  { restored, removed }: UndoPlan,
): StateOrigin[] {
  const asker = running && senderOf(running.submit);
  const recent = history.states.flatMap(({ label }) => (label.last >= 0 ? label : []));
  return [...recent, history.head]
    .filter(({ count, code }) => (isBeforeRestart || count > to) && !historyCommandOf(code))
    .filter(({ changed }) => changed.some((name) => [...restored, ...removed].includes(name)))
    .filter(({ sender }) => sender && asker && !isSameCellSender(sender, asker));
}

function othersCellsLines(cells: readonly StateOrigin[]): string[] {
  return SENDER_KINDS.flatMap((kind) => {
    const own = cells.filter(({ sender }) => sender!.kind === kind);
    const counts = [...new Set(own.map(({ count }) => `[${count}]`))];
    const fate =
      kind === 'exec'
        ? 'Its next command removes the cells that it has appended from the file.'
        : 'Cells that were typed there stay in the notebook, so Run All would run them again.';
    return counts.length === 0
      ? []
      : `This takes back ${truncatedListText(counts)} from ${SENDER_LABELS[kind]}. ${fate}`;
  });
}

/** Lists every variable in full, because the user has not named the companions. */
function selectionLines({ names, companions, detached }: RestoreSelection, when: string): string[] {
  const line = (what: string, all: readonly string[]): string[] =>
    all.length === 0 ? [] : [`${what}: ${all.join(', ')}.`];
  return [
    `${names.join(', ')} ${names.length === 1 ? 'is as it was' : 'are as they were'} ${when}.`,
    ...line('Also restored, because of shared objects', companions),
    ...line('Still using the objects from before', detached),
  ];
}

/**
 * The message for an undo that changed nothing. It suggests the last cell that did change
 * variables, because users often run a cell to inspect the damage before they undo.
 */
function unchangedText({ history }: KernelLogStateMachine, { count }: TargetState): string {
  const earlier = history.states.findLast(
    ({ label }) => label.last >= 0 && label.count <= count && label.changed.length > 0,
  )?.label;
  if (earlier === undefined || earlier.count === 0) return 'No variable was different.';
  const { count: at, changed } = earlier;
  return `No variable was different. [${at}] changed ${truncatedListText(changed)}; "%undo ${at - 1}" takes that back.`;
}
