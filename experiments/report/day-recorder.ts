import type { Config } from '../../core/config/options.ts';
import type { Event } from '../../core/events.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { isOnGpu } from '../../core/state/gpu.ts';
import type { Session } from '../../core/state/session.ts';
import type { State } from '../../core/state/state.ts';
import { Engine } from '../../sim/engine.ts';
import type { Trace } from '../../traces/native/trace.ts';
import type { Day, MemorySample, MemoryUse } from '../figures/day.ts';

const HOUR_MS = 3_600_000;
const SAMPLE_MS = 60_000;
/** An overloaded server can need days for one day's work. The picture stops here. */
const MAX_HOURS = 48;

/** Simulates a day on one server, and notes once a minute what becomes of the GPUs' memory. */
export function recordDay(trace: Trace, policy: Policy, config: Config): Day {
  const errorHours: number[] = [];
  const after = (event: Event): void => {
    if (event.kind === 'memory-exhausted') errorHours.push(event.at / HOUR_MS);
  };
  const observer = { before: () => undefined, after };
  const engine = new Engine(trace, policy, config, observer, { endsWithUsers: true });
  const { state } = engine.core;
  const samples: MemorySample[] = [];
  for (let at = 0; at < MAX_HOURS * HOUR_MS; at += SAMPLE_MS) {
    engine.advance(Number.POSITIVE_INFINITY, at);
    const gb = { running: 0, idle: 0, parked: 0, waiting: 0 };
    for (const session of state.sessions) {
      if (session === undefined || session.state === 'closed') continue;
      const [use, mb] = memoryOf(state, session);
      gb[use] += mb / 1000;
    }
    samples.push({ hour: at / HOUR_MS, gb });
  }
  return { capacityGb: (config.gpusPerHost * config.gpuSizeMb) / 1000, samples, errorHours };
}

function memoryOf(state: State, session: Session): [use: MemoryUse, mb: number] {
  const cell = state.executions.slots[session.active];
  const isWaiting = cell !== undefined && cell.host === -1 && cell.state !== 'replying';
  const use = isWaiting ? 'waiting' : cell?.need.gpuMillis ? 'running' : 'idle';
  if (state.reserves)
    return [use, isWaiting || session.replicas[0]?.devices ? state.config.gpuSizeMb : 0];
  const proc = state.hosts[0]!.processes.find((each) => each.session === session.id);
  if (proc !== undefined && isOnGpu(proc)) return [use, proc.keptMb];
  const { neededMb = 0, peakMb = 0 } = session.gpuUse ?? {};
  const mb = proc?.keptMb || neededMb;
  if (isWaiting) return [use, mb || peakMb];
  return [use === 'idle' ? 'parked' : use, mb];
}
