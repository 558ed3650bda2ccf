// time-limit: 1200 s
// runs-last
// The doctor has a time limit of its own, which it misses beside other tests.

import { realpathSync } from 'node:fs';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { pluralize } from '../../../core/number-text.ts';
import type { GpuTrialEvidence } from '../../../live/doctor/gpu/trial-transcript.ts';
import { CUDA } from '../../gpu/pretend-machine.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingServer, Server } from '../install/server.ts';
import { assertPrinted, readSteps } from './page.ts';

/**
 * The test's server has no network, so it links exactly the named packages instead. They are built
 * for the tests' Python, which is not Debian's.
 */
function withoutNetwork(line: string): string {
  const script = '/opt/notebookos/test/system/install/link_packages.py';
  const link = `${realpathSync(CUDA)}/bin/python ${script} /opt/lab/lib/*/site-packages`;
  return line
    .replace('python3 -m venv', `${realpathSync(`${CUDA}/bin/python`)} -m venv`)
    .replace('/opt/lab/bin/pip install', link);
}

/** Runs the doctor beside the service, and checks its report. Returns what it printed. */
async function runDoctor(server: Server, line: string, gpus: number): Promise<string> {
  const { status, output } = await server.try(line.slice('sudo '.length));
  const text = await server.run('cat gpu-report.json');
  const { steps, facts, simulator }: GpuTrialEvidence = JSON.parse(text);
  // The pretend driver computes nothing and cannot run NCCL, and the doctor must notice both.
  const failing = ['compute', 'torchrun'];
  const lacking = gpus === 1 ? ['parking', 'suspension', 'two GPUs', 'move'] : [];
  for (const { name, result } of steps) {
    if (failing.includes(name)) assert.is(result, 'failed', output);
    else assert.is(result, lacking.includes(name) ? 'skipped' : 'passed', output);
    if (name === 'hibernation') assert.ok(simulator['storeWriteMbPerS']);
  }
  assert.is(status, 1);
  assert.is(facts['isRoot'], false);
  assert.not.match(text, /example\.org|\bann\b|\/opt\/lab|GPU-[\da-f]{8}/);
  assert.not.match(await server.run('ls -A /tmp /var/lib/nbos; ps -ef'), 'nbos-doctor');
  return output;
}

for (const shape of [
  { gpus: 1, driver: 550 },
  { gpus: 8, driver: 580 },
])
  testWithPart(
    test,
    missingServer,
    `the commands of the tutorial work as printed, with ${JSON.stringify(shape)}`,
    () =>
      Server.use({ ...shape, lacksPython: true }, async (server) => {
        let all = '';
        for (const step of readSteps('first-gpu-server.md')) {
          if (step.kind !== 'command') throw new Error('expected only commands');
          const { line, shown } = step;
          if (line.startsWith('sudo nbos doctor '))
            assertPrinted(await runDoctor(server, line, shape.gpus), shown);
          else {
            const printed = line.startsWith('sudo ')
              ? await server.run(withoutNetwork(line).slice('sudo '.length))
              : await server.run(line, 'ann');
            assertPrinted(printed, shown.replace('8 GPUs', pluralize(shape.gpus, 'GPU')));
            all += printed;
          }
        }
        assert.is(/parking.* is off: it needs driver/.test(all), shape.driver === 550, all);
        assert.match(all, /leases are not enforced: .*\n.*nbos install --docker/);
      }),
  );

test.run();
