import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { type ClusterUsage, clusterUsage, type GpuHolder } from '../../core/gpus/usage.ts';
import { HistoryLineWriter } from '../../core/record/history/line-writer.ts';
import { MAX_RANKED_CELLS } from '../../core/record/history/lines.ts';
import { HistoryReader } from '../../core/record/history/reader.ts';
import { recordedGpuUsage } from '../../core/record/history/recorded-usage.ts';
import { HistoryRecorder } from '../../core/record/history/recorder.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import { activeCellStatus, kernelFactsFromScheduler } from '../../core/status/notebook-state.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { seedCount, seedsWith } from '../support/seeds.ts';
import {
  Dice,
  type RandomRun,
  randomFairShareRun,
  randomGangRun,
  randomGpuRun,
  randomNewSiteRun,
  randomRun,
  randomSharingRun,
} from './random-run.ts';

/** The history lines of a run must describe the scheduler's state after every event. */

const MAX_EVENTS = 3_000;
const DRAWERS = {
  randomRun,
  randomGpuRun,
  randomFairShareRun,
  randomSharingRun,
  randomNewSiteRun,
  randomGangRun,
};

function asStored<T>(value: T): T {
  return JSON.parse(JSON.stringify(value)) as T;
}

/** The order of the holders on one GPU is not recorded, nor that of leases without GPU ids. */
function comparable({ gpus, parked, waiting }: ClusterUsage, { config }: SchedulerState): unknown {
  const sorted = <H extends GpuHolder>(holders: readonly H[]) =>
    holders
      .toSorted((a, b) => a.session - b.session)
      // A cell that waits for its container has its GPUs, but no start time yet.
      .map((each) => (each.state === 'running' ? { ...each, forMs: undefined } : each));
  const holders = config.deviceIds
    ? gpus.map((gpu) => sorted(gpu.holders))
    : [
        ...new Set(
          gpus.flatMap(({ host, holders }) => holders.map((each) => `${host} ${each.session}`)),
        ),
      ].sort();
  return {
    gpus: gpus.map((gpu) => ({ ...gpu, holders: undefined })),
    holders,
    parked: sorted(parked),
    front: waiting.slice(0, MAX_RANKED_CELLS / 2).map(({ session }) => session),
    waiting: sorted(waiting),
  };
}

function assertDescribes(history: HistoryReader, state: SchedulerState, place: string): void {
  const { now, totals, hosts, sessions, executions } = state;
  const open = sessions.flatMap((each) => (each && each.state !== 'closed' ? each : []));
  const scheduled = {
    usage: comparable(clusterUsage(state, now), state),
    gpuMs: [
      totals.provisionedGpuMs,
      totals.boundGpuMs,
      totals.allocatedGpuMs,
      totals.demandedGpuMs,
    ],
    hosts: hosts.map(({ state: is, upAt, endAt }) => [is === 'draining', upAt, endAt]),
    notebooks: open.map((session) => {
      const { life, isParked = false } = kernelFactsFromScheduler(state, session, true);
      const cells = [session.active, ...session.queue].flatMap(
        (slot) => executions.slots[slot] ?? [],
      );
      return {
        id: session.id,
        life,
        isParked,
        replicas: session.replicas.map(({ host, state: is }) => [host, is]),
        counts: [session.executed, session.migrated],
        pause: activeCellStatus(state, session.id)?.pause ?? '',
        cells: cells.map(({ cell, state: is, reason, ranOn, submittedAt }) => [
          cell,
          is,
          reason,
          ranOn,
          is === 'replying' || now - submittedAt,
        ]),
      };
    }),
  };
  const time = history.gpuTimeAt(now);
  const recorded = {
    usage: comparable(recordedGpuUsage(history, now), state),
    gpuMs: [time.provisionedGpuMs, time.boundGpuMs, time.allocatedGpuMs, time.demandedGpuMs],
    hosts: hosts.map(({ id }) => {
      const { state: is, upAt, endAt } = history.hosts.get(id)!;
      return [is === 'draining', upAt, endAt];
    }),
    notebooks: [...history.openSessions]
      .sort((a, b) => a - b)
      .map((id) => {
        const { life, isParked, replicas, executed, moves } = history.notebooks.get(id)!;
        const cells = history.openCells(id).map((cell) => history.cellAt(cell, now));
        return {
          id,
          life,
          isParked,
          replicas,
          counts: [executed, moves],
          pause: cells[0]?.pause ?? '',
          cells: cells.map(({ cell, stage, reason, ranOn, steps }) => [
            cell,
            stage,
            reason,
            ranOn,
            stage === 'replying' || steps.reduce((sum, ms) => sum + ms),
          ]),
        };
      }),
  };
  assert.equal(asStored(recorded), asStored(scheduled), place);
}

/** `flushes` is the percentage of events after which the lines are written, as a gateway does. */
function play({ trace, policy, config }: RandomRun, seed: number, flushes: number): number {
  const dice = new Dice(seed);
  const history = new HistoryReader();
  const writer = new HistoryLineWriter((line) => history.source && history.take(asStored(line)));
  let recorder: HistoryRecorder | undefined;
  let checks = 0;
  const after = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    if (recorder === undefined) return;
    recorder.after(event, effects);
    if (state.inBatch || !dice.chance(flushes)) return;
    recorder.flush();
    // A new part must continue the earlier one.
    if (dice.chance(2)) history.take(asStored(writer.header(state.now, recorder.source(false))));
    assertDescribes(history, state, `after ${JSON.stringify(event)} (NBOS_SEED=${seed})`);
    checks++;
  };
  const engine = new SimulationEngine(
    trace,
    policy,
    config,
    { before() {}, after },
    { endsWithUsers: true },
  );
  const { state } = engine.core;
  recorder = new HistoryRecorder(state, writer, { isSimulated: true });
  recorder.flush();
  history.take(asStored(writer.header(0, recorder.source(false))));
  engine.advance(MAX_EVENTS, Number.POSITIVE_INFINITY);
  return checks;
}

for (const [name, draw] of Object.entries(DRAWERS))
  test(`the history lines describe the scheduler's state throughout ${name}`, () => {
    let checks = 0;
    for (const seed of seedsWith(seedCount(20), [1_200_016, 1_200_035, 147_460_648]))
      checks += play(draw(seed), seed, seed % 3 === 0 ? 20 : 100);
    assert.ok(checks > 0);
  });

test.run();
