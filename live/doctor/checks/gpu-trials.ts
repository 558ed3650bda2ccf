import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  DEFAULT_NVIDIA_QUERY_OPTIONS,
  findGpus,
  forgetVerdicts,
  recordGpuOptionResults,
} from '../../agent/index.ts';
import {
  type DoctorCheck,
  type DoctorResult,
  okResult,
  problemResult,
  warningResult,
} from '../finding.ts';
import { idleGpus, waitUntilUserNeedsGpus } from '../gpu/idle-gpus.ts';
import { recordCosts } from '../gpu/measured-costs.ts';
import { GPU_TRIAL_STEPS } from '../gpu/steps.ts';
import { GpuTrialRunner, type GpuTrialStep } from '../gpu/trial.ts';
import type { StepRecord } from '../gpu/trial-transcript.ts';
import { readDriverMajorVersion } from '../gpu-features.ts';

/** Counted from the start of the command, which with its clean-up stays under five minutes. */
const ALL_STEPS_MS = 270_000;
const SEND_REPORT = 'The file of --report has the whole output. Please send it to the maintainers.';

/** Runs real kernels on the idle GPUs, in a private system, and measures them for the simulator. */
export const GPU_TRIALS_CHECK: DoctorCheck = {
  name: 'gpu trials',
  after: ['engine', 'python', 'gpus', 'image'],
  limitMs: 2 * ALL_STEPS_MS,
  applies: ({ gpuTrial }) => gpuTrial !== undefined,
  async run({ gpuTrial, data, nvidia = DEFAULT_NVIDIA_QUERY_OPTIONS }, notify) {
    const { devices, services, evidence, interrupted } = gpuTrial!;
    const { kind, gpus: all } = await findGpus({ devices, count: undefined }, nvidia);
    if (kind !== 'nvidia') return [problemResult('there is no GPU to try', 'Leave --gpu out.')];
    const gpus = await idleGpus(all, services, nvidia);
    if (gpus.length === 0)
      return [
        problemResult('every GPU is in use', 'Drain this host, or end what runs on one GPU.'),
      ];
    for (const { index } of all.filter((gpu) => !gpus.includes(gpu)))
      notify?.(
        warningResult(
          `GPU ${index} has a notebook or another process on it, and is left alone`,
          '',
        ),
      );
    const driver = await readDriverMajorVersion(nvidia);
    if (interrupted.aborted) return [];
    const stop = new AbortController();
    const { signal } = stop;
    const leftMs = Math.max(0, ALL_STEPS_MS - performance.now());
    Promise.race([
      once(interrupted, 'abort', { signal }).then(() => 'the doctor was interrupted'),
      sleep(leftMs, `the ${ALL_STEPS_MS / 1000} s for all steps are over`, { signal }),
      waitUntilUserNeedsGpus(
        gpus.map((gpu) => all.indexOf(gpu)),
        services,
        signal,
      ).then(() => "a user's cell needs the GPUs"),
    ]).then(
      (why) => stop.abort(why),
      ({ message }: Error) => stop.abort(`the running service does not answer: ${message}`),
    );
    const trial = new GpuTrialRunner({ gpus, driver, nvidia }, gpuTrial!, signal);
    try {
      for (const step of GPU_TRIAL_STEPS) {
        const record = await trial.run(step);
        notify?.(toldOf(step, record));
        const option = step.feature?.option;
        if (option)
          await recordGpuOptionResults(
            data,
            { [option]: evidence.simulator[option] },
            record.found,
          );
        if (option === 'parking' && record.result === 'passed') await forgetVerdicts(data);
      }
      if (signal.aborted)
        return [
          problemResult(`not finished: ${signal.reason}`, 'Try again when the machine is idle.'),
        ];
    } finally {
      stop.abort();
      await trial.stop();
    }
    const words = Object.entries(evidence.simulator).map(([name, is]) => `--set ${name}=${is}`);
    if (words.length === 0) return [];
    const isKept = await recordCosts(data, evidence.simulator);
    const used = okResult(
      'a gateway with this --data schedules by the measured times from its next start',
    );
    return [...(isKept ? [used] : []), okResult(`to simulate this host: ${words.join(' ')}`)];
  },
};

function toldOf(
  { name, feature, cure = SEND_REPORT }: GpuTrialStep,
  { result, found }: StepRecord,
): DoctorResult {
  if (result === 'passed') return okResult(`${name}: ${found}`);
  if (result === 'skipped') return warningResult(`${name} was skipped: ${found}`, '');
  return (feature ? warningResult : problemResult)(
    `${name} failed: ${found.replaceAll(/\s+/g, ' ')}`,
    cure,
  );
}
