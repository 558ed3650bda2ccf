import type { Config } from '../../core/config/options.ts';
import type { Event } from '../../core/events.ts';
import { occupies } from '../../core/gpus/handover.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { devicesIn } from '../../core/state/gpu.ts';
import { devicesOf } from '../../core/state/host.ts';
import type { Session } from '../../core/state/session.ts';
import { Engine } from '../../sim/engine.ts';
import type { Trace } from '../../traces/native/trace.ts';
import type { Activity, Day, Stretch } from '../figures/day.ts';

const HOUR_MS = 3_600_000;
const SAMPLE_MS = 60_000;
/** An overloaded server can need days for one day's work. The picture stops here. */
const MAX_HOURS = 48;

/** Simulates a day on one server, and notes once a minute what each GPU and each person does. */
export function recordDay(trace: Trace, policy: Policy, config: Config): Day {
  const gpus = Array.from({ length: config.gpusPerHost }, (_, gpu) => `GPU ${gpu}`);
  const people = Array.from(
    { length: trace.sessions.count },
    (_, session) => `user ${session + 1}`,
  );
  const errors: Day['errors'][number][] = [];
  const after = (event: Event): void => {
    if (event.kind === 'memory-exhausted')
      errors.push({ lane: people[event.session]!, hour: event.at / HOUR_MS });
  };
  const engine = new Engine(
    trace,
    policy,
    config,
    { before: () => undefined, after },
    { endsWithUsers: true },
  );
  const stretches: Stretch[] = [];
  const latest = new Map<string, Stretch>();
  const note = (lane: string, activity: Activity | undefined, at: number): void => {
    if (activity === undefined) return;
    const from = at / HOUR_MS;
    const to = (at + SAMPLE_MS) / HOUR_MS;
    const last = latest.get(lane);
    if (last?.activity === activity && last.to === from) last.to = to;
    else {
      stretches.push({ lane, activity, from, to });
      latest.set(lane, stretches.at(-1)!);
    }
  };
  for (let at = 0; at < MAX_HOURS * HOUR_MS; at += SAMPLE_MS) {
    engine.advance(Number.POSITIVE_INFINITY, at);
    const { sessions, hosts, executions, reserves } = engine.core.state;
    const onGpu = gpus.map((_, gpu): Activity | undefined =>
      hosts[0]!.processes.some((each) => occupies(each, gpu)) ? 'idle' : undefined,
    );
    for (const session of sessions) {
      if (session === undefined || session.state === 'closed') continue;
      const activity = activityOf(engine, session, at);
      note(people[session.id]!, activity, at);
      const lease = reserves ? session.replicas[0] : executions.slots[session.active];
      for (const gpu of devicesIn(lease === undefined ? 0 : devicesOf(lease)))
        onGpu[gpu] = activity === 'waits' ? (onGpu[gpu] ?? 'idle') : activity;
    }
    for (const [gpu, lane] of gpus.entries()) note(lane, onGpu[gpu], at);
  }
  return { gpus, people, stretches, errors };
}

function activityOf({ core, cluster }: Engine, { active }: Session, at: number): Activity {
  const cell = core.state.executions.slots[active];
  if (cell === undefined) return 'idle';
  const run = cluster.runs[cell.slot];
  if (cell.state !== 'running' || run === undefined || at < run.rateSince || at >= run.endAt)
    return 'waits';
  return run.rate < run.ownRate ? 'slowed' : 'runs';
}
