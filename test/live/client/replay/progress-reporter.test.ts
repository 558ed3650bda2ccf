import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import { WorkloadClock } from '../../../../live/client/replay/clock.ts';
import { ReplayProgress } from '../../../../live/client/replay/progress.ts';
import { ProgressReporter } from '../../../../live/client/replay/progress-reporter.ts';
import type { ReplayProgressReport } from '../../../../live/protocol/api/workload-types.ts';

test('Reporter.end sends the outcome again if the connection was closed', async () => {
  const sent: (string | undefined)[] = [];
  const json = async (_: string, { body }: { body: ReplayProgressReport }) => {
    if (sent.push(body.outcome?.state) === 1) throw new NbosError('gateway-unreachable', 'reset');
    return { rows: 0, hosts: {} };
  };
  const clock = new WorkloadClock(60);
  const progress = new ReplayProgress([], 1000, clock);
  const about = { name: 'a', trace: 'a', clock, progress, onStop: () => undefined };
  await new ProgressReporter({ ...about, client: { json } as never }).end({
    state: 'done',
    reason: '',
  });
  assert.equal(sent, ['done', 'done']);
});

test.run();
