import { planUndo } from '../../../../live/agent/undo/plan-variable-undo.ts';
import { findTarget } from '../../../../live/agent/undo/target-state.ts';
import { JOB_SESSION_ID } from '../../../../live/protocol/api/job-types.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import type { JupyterMessage } from '../../../../live/protocol/jupyter/message.ts';
import type { Delta, EndEntry, StartEntry } from '../../../../live/protocol/log/entries.ts';
import type { FakeGroup } from './fake-group.ts';

const NO_CHANGE: Delta = { units: [], dropped: [], unreplicated: [], pinned: [], stateBytes: 0 };

function deltaOf(name: string, version: number): Delta {
  const skeleton = { hash: 'f'.repeat(64), bytes: 1, mac: '', inline: 'eA==' };
  const unit = { id: name, version, kind: 'names' as const, names: [name], skeleton, buffers: [] };
  return { ...NO_CHANGE, units: [unit] };
}

/**
 * Runs a cell as kernels in memory do: `print N` says N lines, `fail` raises, `hang` waits for an
 * interrupt, `slow MS` takes that long, `set NAME` leaves a variable. Jobs: `FakeCommand`.
 * `undo NAME` takes back the last cell if that was `spoil NAME`, which is like `set`, or else
 * fails. `slow MS MB` first waits in an allocation for that much, if it shares a GPU. `say` takes
 * its outputs, `ended` its END.
 */
export function runCell(
  group: FakeGroup,
  start: StartEntry,
  say: (type: string, content: object) => void,
  ended: (entry: EndEntry) => void,
): void {
  const { submit } = group.log.open.get(start.cell)!;
  const { code } = JSON.parse(submit.content) as { code: string };
  const [word, argument, awaitedMb] = code.split('\n').at(-1)!.split(' ');
  group.nextOutput = Math.max(group.nextOutput, start.firstOutput ?? 0);
  const end = (failed: boolean): void => {
    if (group.run?.start !== start) return;
    if (group.run.isSuspended || (group.run.awaitedMb && !failed)) {
      group.run.fails ||= failed;
      return;
    }
    const ofJob = group.run.command?.reply();
    group.run = undefined;
    const status = failed ? 'error' : 'ok';
    const content = JSON.stringify({
      status,
      execution_count: start.count,
      ename: word,
      evalue: argument,
      ...ofJob,
    });
    const { cell, attempt, epoch } = start;
    const delta =
      (word === 'set' || word === 'spoil') && !failed ? deltaOf(argument!, cell) : NO_CHANGE;
    const { log } = group;
    const undo =
      word === 'undo' &&
      !failed &&
      planUndo(log, findTarget(log, `${log.history.head.count - 1}`), true);
    ended({
      v: 1,
      type: 'end',
      cell,
      attempt,
      epoch,
      delta,
      history: { states: 3, bytes: 0 },
      ...(undo && { delta: undo.delta, command: { is: 'undo', replacesProcesses: false } }),
      reply: { content, metadata: '{}' },
      lastOutput: group.nextOutput - 1,
      timings: { prepareMs: 0, runMs: 1, captureMs: 0, saveMs: 0 },
    });
  };
  group.run = { start, end, isSuspended: false };
  if (word === 'slow' && awaitedMb && start.claim?.mayQueue)
    group.run.awaitedMb = Number(awaitedMb);
  say('status', { execution_state: 'busy' });
  say('execute_input', { code, execution_count: start.count });
  if (word === 'print')
    for (let line = 0; line < Number(argument); line++)
      say('stream', { name: 'stdout', text: `${line}\n` });
  if (word === 'slow') setTimeout(() => end(false), Number(argument));
  else if (word !== 'hang' && submit.session !== JOB_SESSION_ID)
    setImmediate(() =>
      end(
        word === 'fail' || (word === 'undo' && group.log.history.head.code !== `spoil ${argument}`),
      ),
    );
}

/** What its process answers to a request on shell or control. */
export function answerTo(request: Uint8Array, member: number, more: object = {}): JupyterMessage {
  const header = JSON.parse(Buffer.from(request).toString()) as { msg_type: string };
  const type = header.msg_type.replace('_request', '_reply');
  const content = { status: 'ok', member, ...more };
  return buildMessage({ header: newHeader(type, `${member}`), parent: request, content });
}
