import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { cgroupV2Controllers } from '../../../../live/agent/kernel/users/cgroup-controllers.ts';
import { UserCgroup } from '../../../../live/agent/kernel/users/user-cgroup.ts';
import { testWithPart } from '../../../support/skip.ts';

/** Plain files stand in for cgroup v2 here, with the formats of Linux's documentation. */

const MB = 2 ** 20;
let service: string;
let group: UserCgroup;
const read = (file: string): string => readFileSync(join(service, file), 'utf8');
const write = (file: string, text: string): void => writeFileSync(join(service, file), text);
const limitMb = (): number => Number(read('kernels/ann/memory.max')) / MB;

function use(mb: number): void {
  write(
    'kernels/ann/memory.stat',
    `anon ${(mb - 1) * MB}\nfile ${9e9}\nshmem ${MB}\nanon_thp ${MB}\n`,
  );
  group.poll(10_000);
}

test.before.each(() => {
  service = mkdtempSync(join(tmpdir(), 'nbos-cgroup-'));
  mkdirSync(join(service, 'kernels'));
  write('cgroup.procs', '77\n');
  group = new UserCgroup('ann', cgroupV2Controllers(join(service, 'kernels')));
});
test.after.each(() => rmSync(service, { recursive: true }));

test('the service moves into a leaf, and users get both controllers', () => {
  assert.equal([read('main/cgroup.procs'), read('main/cpu.weight')], ['77', '1000']);
  for (const each of ['.', 'kernels'])
    assert.is(read(`${each}/cgroup.subtree_control`), '+cpu +memory');
  assert.is(read('kernels/ann/cpu.max'), 'max 100000');
  group.limit({ memoryMb: 500, cpus: 1.5 });
  assert.equal([limitMb(), read('kernels/ann/cpu.max')], [500, '150000 100000']);
  use(300);
  write('kernels/ann/memory.events', 'oom 9\noom_kill 2\noom_group_kill 0\n');
  const { memoryMb, oomKills } = group.report();
  assert.equal([memoryMb, oomKills, group.report().oomKills], [300, 2, 0]);
});

test('a lower limit kills nothing, and follows the memory in use down but not up', () => {
  use(900);
  group.limit({ memoryMb: 500, cpus: 0 });
  const limits = [950, 700, 100].map((mb) => {
    use(mb);
    return limitMb();
  });
  assert.equal(limits, [964, 764, 500]);
});

testWithPart(
  test,
  process.platform === 'linux' ? '' : '/proc',
  'parked GPU memory does not count against the memory limit of its user',
  async () => {
    let members: number[] = [];
    const kernel = { pid: 0, members: () => members };
    await group.add(kernel);
    group.limit({ memoryMb: 5_000, cpus: 0 });
    await group.whileParking(kernel, async () => {
      assert.is(read('kernels/ann/memory.max'), 'max');
      members = [process.pid];
    });
    use(2_000);
    const parkedMb = limitMb() - 5_000;
    assert.ok(parkedMb > 0);
    assert.is(group.report().memoryMb, 2_000 - parkedMb);
    group.unparked(kernel);
    use(2_000);
    assert.is(limitMb(), 5_000);
  },
);

test.run();
