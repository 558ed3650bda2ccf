import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, totalmem } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findGpus } from '../../../../live/agent/gpu/discovery.ts';
import { HostGpuAccess } from '../../../../live/agent/gpu/host-gpu-access.ts';
import { gpuUuidsByPid, type NvidiaQueryOptions } from '../../../../live/agent/gpu/nvidia-smi.ts';
import { FakeEngine, HEALTHY } from '../../doctor/fake-engine.ts';
import { findingsOf, subjectWith, withEngine } from '../../doctor/subject-kit.ts';
import { refusal } from './refusal.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbu-'));
const log = pino({ level: 'silent' });
const ALL = { devices: [], count: undefined };
test.after(() => rmSync(folder, { recursive: true, force: true }));

/** As nvidia-smi 535 does it: a lost GPU fails every query but those for another GPU. */
const SCRIPT = `#!/bin/sh
cd "$(dirname "$0")"
lost=$(cat lost)
if [ "$2" = -i ]; then only=$3; else only=; fi
if [ -n "$lost" ] && [ "\${only:-$lost}" = "$lost" ]; then
  echo 'Unable to determine the device handle for GPU1: GPU is lost.  Reboot the system to recover this GPU'
  exit 15
fi
grep -e "$only" cards | case "$1" in
*=index,*) cut -d, -f1-5 ;;
*mig.mode*) cut -d, -f2,6 ;;
*compute-apps*) cut -d, -f2 | sed 's/^/41,/' ;;
*) cut -d, -f2,3 | sed 's/$/, 41, P0, None/' ;;
esac`;

/** Each GPU is its index, uuid, bus, memory, name and MIG mode. */
function hostWith(...gpus: string[]): NvidiaQueryOptions & { lose(uuid: string): void } {
  const place = mkdtempSync(join(folder, 'host-'));
  writeFileSync(join(place, 'nvidia-smi'), SCRIPT, { mode: 0o755 });
  writeFileSync(join(place, 'cards'), `${gpus.join('\n')}\n`);
  for (const [index, uuid, bus] of gpus.map((gpu) => gpu.split(', '))) {
    const information = join(place, 'gpus', bus!.slice(4), 'information');
    mkdirSync(join(information, '..'), { recursive: true });
    // No machine that runs this test has these device files.
    writeFileSync(information, `GPU UUID: \t ${uuid}\nDevice Minor: \t 20${index}\n`);
  }
  const lose = (uuid: string): void => writeFileSync(join(place, 'lost'), uuid);
  lose('');
  const [program, kernelLog] = [join(place, 'nvidia-smi'), join(place, 'kmsg')];
  return { program, limitMs: 10_000, cards: join(place, 'gpus'), kernelLog, lose };
}

const THREE = ['a', 'b', 'c'].map(
  (name, at) => `${at}, GPU-${name}, 00000000:0${at}:00.0, 81920, A100, Disabled`,
);

test('a GPU in MIG mode is left out, and the doctor says why', async () => {
  const nvidia = hostWith('0, GPU-a, 00000000:00:09.0, 81559, NVIDIA H100, Enabled', THREE[1]!);
  const { gpus, leftOut } = await findGpus(ALL, nvidia);
  assert.equal(
    [gpus.map(({ uuid }) => uuid), leftOut],
    [['GPU-b'], [{ kind: 'mig', gpu: 'GPU-a' }]],
  );
  const told = await findingsOf(subjectWith({ nvidia }), 'gpus');
  assert.match(told.find(({ found }) => found.includes('MIG'))!.todo, '-i GPU-a -mig 0');
  const instance = findGpus({ devices: ['MIG-1'], count: undefined }, nvidia);
  assert.match(await refusal(instance), /MIG-1: MIG is not supported/);
});

test('an agent starts without a lost GPU, also when its command line names that GPU', async () => {
  const nvidia = hostWith(...THREE);
  nvidia.lose('GPU-b');
  for (const devices of [[], ['GPU-a', 'GPU-b', 'GPU-c']]) {
    const { gpus, leftOut } = await findGpus({ devices, count: undefined }, nvidia);
    assert.equal(
      gpus.map(({ uuid }) => uuid),
      ['GPU-a', 'GPU-c'],
    );
    assert.equal(leftOut, [{ kind: 'lost', gpu: 'GPU-b' }]);
  }
  assert.equal([...(await gpuUuidsByPid(nvidia))], [[41, ['GPU-a', 'GPU-c']]]);
});

test('a GPU that is lost later is dead, and new containers do not ask for it', async () => {
  const nvidia = hostWith(...THREE);
  const access = new HostGpuAccess(await findGpus(ALL, nvidia), log, { nvidia });
  nvidia.lose('GPU-b');
  const causes = (await access.check([], 100)).map((is) =>
    typeof is === 'string' ? is : is.cause,
  );
  assert.equal(causes, ['nothing', 'dead', 'nothing']);
  const [request] = access.creation().deviceRequests as { DeviceIDs: string[] }[];
  assert.equal(request!.DeviceIDs, ['GPU-a', 'GPU-c']);
  assert.is(access.numbers[2], 1);
});

test("a GPU without memory of its own has the host's", async () => {
  const nvidia = hostWith('0, GPU-a, 0000000F:01:00.0, [N/A], NVIDIA GB10, [N/A]');
  const access = new HostGpuAccess(await findGpus(ALL, nvidia), log, { nvidia });
  assert.equal([access.isUnified, access.memoryMb], [true, [Math.floor(totalmem() / 2 ** 20)]]);
  const [reading] = await access.read([]);
  assert.ok(reading!.freeMb > 0 && reading!.freeMb < access.memoryMb[0]!);
});

test('WSL2 has its GPU, and leases are not enforced', async () => {
  const nvidia = hostWith('0, GPU-a, 00000000:01:00.0, 8192, NVIDIA GeForce RTX 3070, [N/A]');
  const access = new HostGpuAccess(await findGpus(ALL, nvidia), log, { nvidia });
  assert.equal([access.count, access.enforced], [1, 'none']);
  assert.match(access.reason!, 'WSL2');
  assert.is(access.creation().deviceRequests.length, 1);
});

test('a Jetson board is refused by its name', async () => {
  const nvidia = hostWith(
    '0, 5b7c3a9e-0000-5000-8000-000000000000, [N/A], [N/A], Orin (nvgpu), [N/A]',
  );
  assert.match(await refusal(findGpus(ALL, nvidia)), /Orin \(nvgpu\) is the GPU of a Jetson board/);
});

test('the doctor notices an engine that has a CDI specification but CDI switched off', async () => {
  const nvidia = hostWith(THREE[0]!);
  const specs = mkdtempSync(join(folder, 'cdi-'));
  const spec = { kind: 'nvidia.com/gpu', devices: [{ name: 'GPU-a' }] };
  writeFileSync(join(specs, 'nvidia.json'), JSON.stringify(spec));
  for (const [CDISpecDirs, said] of [
    [[], /^problem .*its CDI is off/],
    [[specs], /^ok .*by CDI/],
  ] as const) {
    const engine = await FakeEngine.start({
      'GET /info': { body: { ...HEALTHY.info, CDISpecDirs } },
    });
    const [told] = await findingsOf(
      subjectWith({ ...withEngine(engine.address), nvidia, env: {} }),
      'gpus',
    );
    await engine.stop();
    assert.match(`${told!.level} ${told!.found}`, said);
  }
});

test.run();
