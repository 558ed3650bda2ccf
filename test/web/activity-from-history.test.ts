import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { HistoryLineWriter } from '../../core/record/history/line-writer.ts';
import { HistoryReader } from '../../core/record/history/reader.ts';
import { HistoryRecorder } from '../../core/record/history/recorder.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { ActivityCollector } from '../../web/model/activity-from-history.ts';
import { type RandomRun, randomGpuRun, randomNewSiteRun, randomRun } from '../core/random-run.ts';

const MAX_EVENTS = 250;

/** The events of the activity log, and those that the scheduler has reported, as "time kind session". */
function activityOf({ trace, policy, config }: RandomRun): { shown: string[]; reported: string[] } {
  const history = new HistoryReader();
  const activity = new ActivityCollector(history);
  const writer = new HistoryLineWriter((line) => {
    const update = history.source && history.take(line);
    if (update !== undefined) activity.take(update);
  });
  const reported: string[] = [];
  let recorder: HistoryRecorder | undefined;
  const after = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    recorder?.after(event, effects);
    recorder?.flush();
    if (event.kind === 'session-opened') reported.push(`${event.at} opened ${event.session}`);
    for (const effect of effects) {
      const kind = effect.kind === 'fact' ? effect.fact : effect.kind.replace('execute', 'start');
      if ('session' in effect) reported.push(`${event.at} ${kind} ${effect.session}`);
    }
  };
  const engine = new SimulationEngine(
    trace,
    policy,
    config,
    { before() {}, after },
    { facts: true },
  );
  recorder = new HistoryRecorder(engine.core.state, writer, { isSimulated: true });
  history.take(writer.header(0, recorder.source(false)));
  engine.advance(MAX_EVENTS, Number.POSITIVE_INFINITY);
  while (engine.core.state.inBatch) engine.advance(1, Number.POSITIVE_INFINITY);
  return {
    shown: activity.recent().map(({ at, kind, session }) => `${at} ${kind} ${session}`),
    reported,
  };
}

const RUNS = [randomRun, randomGpuRun, randomNewSiteRun].flatMap((draw) =>
  Array.from({ length: 15 }, (_, seed) => activityOf(draw(seed))),
);

function ofKind(events: readonly string[], kind: string): string[] {
  return [...new Set(events.filter((each) => each.split(' ')[1] === kind))].sort();
}

for (const kind of ['opened', 'host-up', 'host-down', 'start', 'reply', 'migrate', 'suspend'])
  test(`the activity log has each "${kind}" that the scheduler has reported, at its time`, () => {
    assert.ok(RUNS.some(({ reported }) => ofKind(reported, kind).length > 0));
    for (const { shown, reported } of RUNS)
      assert.equal(ofKind(shown, kind), ofKind(reported, kind));
  });

for (const kind of ['wait', 'replica-lost'])
  test(`the activity log invents no "${kind}"`, () => {
    assert.ok(RUNS.some(({ shown }) => ofKind(shown, kind).length > 0));
    for (const { shown, reported } of RUNS)
      assert.equal(
        ofKind(shown, kind).filter((each) => !reported.includes(each)),
        [],
      );
  });

test('a process returns only after it was parked, and a cell resumes only after a pause', () => {
  const causes: Record<string, RegExp> = { return: /^park$/, resume: /^(suspend|wait)$/ };
  const seen = new Set<string>();
  for (const { shown } of RUNS) {
    const events = shown.map((each) => each.split(' '));
    for (const [index, [, kind, session]] of events.entries()) {
      const cause = causes[kind!];
      if (cause === undefined) continue;
      seen.add(kind!);
      const own = events.slice(0, index).filter((each) => each[2] === session);
      const last = own.findLast(([, other]) => other === kind || cause.test(other!));
      assert.match(last?.[1] ?? '', cause, shown[index]);
    }
  }
  assert.equal([...seen].sort(), ['resume', 'return']);
});

test.run();
