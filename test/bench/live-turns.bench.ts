import seedrandom from 'seedrandom';
import type { Trace } from '../../traces/native/trace.ts';
import { withLiveRun } from '../live/client/replay/live-run.ts';
import { traceOf } from '../sim/fair-share-kit.ts';
import type { BenchResult } from './bench.ts';

const LEAD_MS = 20_000;
const LONG_MS = 100_000;
const SETTINGS = ['timeSliceMs=3000', 'parkMs=0', 'unparkMs=0', 'replicas=1'];

/** Four trainings fill the four hosts, and four notebooks run cells of a second or two. */
function crowded(): Trace {
  const random = seedrandom('turns');
  const quick = Array.from({ length: 4 }, (_, at) => ({
    user: `q${at}`,
    gpus: 1,
    cells: Array.from({ length: 12 }, (_, cell) => {
      const submitMs = Math.round(LEAD_MS + 5_000 + 8_000 * (cell + 0.6 * random()));
      return [submitMs, Math.round(1_000 + 1_000 * random())] as const;
    }),
  }));
  const long = quick.map((_, at) => ({
    user: `l${at}`,
    gpus: 1,
    cells: [[LEAD_MS, LONG_MS]] as const,
  }));
  return traceOf([...long, ...quick]);
}

/** One workload under `fair`, live with GPUs that are only numbers, and simulated. */
export function run(): Promise<BenchResult[]> {
  const plan = { policy: 'fair', trace: crowded(), speed: 1, gpusPerHost: 1, engines: 0 };
  return withLiveRun({ ...plan, settings: SETTINGS }, async ({ fidelity }) =>
    ['suspensions', 'suspended_mean_ms', 'bound_gpu_hours', 'tct_mean_ms', 'delay_p50_ms'].map(
      (name) => {
        const [was, is] = [fidelity.live, fidelity.simulated].map((each) =>
          Number(each[name as 'parkings']),
        );
        const note = `live ${Number(was!.toPrecision(4))}, simulated ${Number(is!.toPrecision(4))}`;
        const value = (100 * Math.abs(is! - was!)) / was!;
        return { name: `error of ${name}`, value, unit: '%', target: 10, less: true, note };
      },
    ),
  );
}
