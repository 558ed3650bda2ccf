// time-limit: 1800 s
import { test } from 'uvu';
import { missingEngines } from '../live/agent/container/engines.ts';
import { missingDevices } from '../live/agent/gpu/device-container.ts';
import { testWithPart } from '../support/skip.ts';
import { missingMachine, passOnPretendMachine } from './pretend-machine.ts';

testWithPart(
  test,
  missingMachine || missingEngines || missingDevices,
  'the tests for real GPUs pass on the fake driver in containers with enforced leases',
  () =>
    passOnPretendMachine(
      [
        'gpu/doctor',
        'gpu/parking',
        'gpu/processes',
        'gpu/rebuilding',
        'gpu/sharing',
        'gpu/between',
        'gpu/room',
      ],
      {},
      { NBOS_TEST_CONTAINERS: '1' },
    ),
);

test.run();
