import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type {
  GpuAccessControl,
  GpuHealthProblem,
} from '../../../../live/agent/gpu/access-control-types.ts';
import { GpuAccessGuard } from '../../../../live/agent/gpu/gpu-access-guard.ts';
import { GpuHealthMonitor } from '../../../../live/agent/gpu/gpu-health.ts';
import { HostGpuAccess } from '../../../../live/agent/gpu/host-gpu-access.ts';
import { hostRamLimitMb } from '../../../../live/agent/gpu/read-host-ram-limit.ts';
import { AGENT_LIMITS } from '../../../../live/agent/limits.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbh-'));
const log = pino({ level: 'silent' });
test.after(() => rmSync(folder, { recursive: true, force: true }));

const CURE = '; reset the GPU and restart the agent';
const WELL = [
  'GPU-aa, 00000000:3B:00.0, 41, P0, None',
  'GPU-bb, 00000000:5E:00.0, [N/A], P8, None',
];

/** Two GPUs of a driver that says what the test lets it say. */
function twoGpus() {
  const place = mkdtempSync(join(folder, 'driver-'));
  const file = (name: string): string => join(place, name);
  const script = `#!/bin/sh
cd ${place}
case "$1" in
--query-compute-apps*) cat programs ;;
*) echo "$1" >> asked
   if grep -q "$(echo "$1" | sed 's/.*,//')" refused; then
     echo 'Field "x" is not a valid field to query.'; exit 2
   fi
   cat cards; exit $(cat status) ;;
esac`;
  writeFileSync(file('nvidia-smi'), script);
  chmodSync(file('nvidia-smi'), 0o755);
  mkdirSync(file('proc/self/ns'), { recursive: true });
  symlinkSync('pid:[4026531836]', file('proc/self/ns/pid'));
  const says = (gpus: readonly string[], status = 0): void => {
    writeFileSync(file('cards'), gpus.map((line) => `${line}\n`).join(''));
    writeFileSync(file('status'), String(status));
  };
  says(WELL);
  for (const name of ['programs', 'refused', 'kmsg']) writeFileSync(file(name), '');
  const gpus = ['GPU-aa', 'GPU-bb'].map((uuid, index) => ({
    name: 'card',
    index,
    uuid,
    memoryMb: 80_000,
    node: undefined,
  }));
  const access = new HostGpuAccess({ kind: 'nvidia', gpus }, log, {
    files: { proc: file('proc'), cgroups: file('cgroups') },
    nvidia: {
      program: file('nvidia-smi'),
      limitMs: 5_000,
      cards: file('none'),
      kernelLog: file('kmsg'),
      python: file('python'),
    },
  });
  return { access, says, file };
}

test('GPUs that are lost, need a reset or are not listed are dead', async () => {
  const { access, says } = twoGpus();
  assert.equal(await access.check([], 100), ['nothing', 'nothing']);
  const dead = (reason: string): GpuHealthProblem => ({ cause: 'dead', reason });
  const answers: readonly [line: string, found: GpuHealthProblem | 'nothing'][] = [
    [
      'GPU-bb, 00000000:5E:00.0, [GPU is lost], [GPU is lost], [N/A]',
      dead('nvidia-smi says [GPU is lost]'),
    ],
    ['GPU-bb, 00000000:5E:00.0, 41, P0, Reset', dead('the driver asks for: Reset')],
    [
      'GPU-bb, 00000000:5E:00.0, 41, P0, Drain and Reset',
      { cause: 'doubtful', reason: 'the driver asks for: Drain and Reset' },
    ],
    ['GPU-bb, 00000000:5E:00.0, 41, P0, GPU Reset', dead('the driver asks for: GPU Reset')],
    ['GPU-bb, 00000000:5E:00.0, 41, P0, Node Reboot', dead('the driver asks for: Node Reboot')],
    [
      'GPU-bb, 00000000:5E:00.0, [Unknown Error], P0, None',
      { cause: 'doubtful', reason: 'nvidia-smi says [Unknown Error]' },
    ],
    ['GPU-bb, 00000000:5E:00.0, [N/A], [N/A], [N/A]', 'nothing'],
    ['GPU-cc, 00000000:5E:00.0, 41, P0, None', dead('nvidia-smi does not list it any more')],
  ];
  for (const [line, found] of answers) {
    says([WELL[0]!, line]);
    assert.equal(await access.check([], 100), ['nothing', found], line);
  }
});

test('the health check blames the GPU that nvidia-smi names, and throws on other failures', async () => {
  const { access, says } = twoGpus();
  await access.check([], 100);
  says(['Unable to determine the device handle for GPU1: 0000:5E:00.0: Unknown Error'], 15);
  const unreachable = { cause: 'dead', reason: 'the driver cannot reach it' };
  assert.equal(await access.check([], 100), ['unknown', unreachable]);
  says(['Unable to determine the device handle for GPU1: GPU is lost.  Reboot the system'], 15);
  assert.equal(await access.check([], 100), ['unknown', unreachable]);
  for (const line of ['Failed to initialize NVML: Driver/library version mismatch', '']) {
    says([line], line === '' ? 0 : 18);
    const error = await access.check([], 100).catch((reason: unknown) => reason);
    assert.match(String(error), /nvidia-smi: it (ended with "Failed to init|no longer lists any)/);
  }
});

test('the health check drops query fields that an older driver rejects', async () => {
  const { access, says, file } = twoGpus();
  writeFileSync(file('refused'), '--query\ngpu_recovery_action\n');
  says([WELL[0]!, 'GPU-bb, 00000000:5E:00.0, 41, P0, 2']);
  const reason = 'uncorrectable memory errors since its last reset: 2';
  assert.equal(await access.check([], 100), ['nothing', { cause: 'doubtful', reason }]);
  writeFileSync(file('refused'), 'ecc.errors.uncorrected.volatile.total\n');
  assert.equal(await access.check([], 100), ['nothing', 'nothing']);
});

test("Xid errors count from now on, and not those of a user's program", async () => {
  const { access, says, file } = twoGpus();
  const xid = (bus: string, what: string): string =>
    `4,900,5000000,-;NVRM: Xid (PCI:0000:${bus}:00): ${what}\n SUBSYSTEM=pci\n`;
  writeFileSync(file('kmsg'), xid('3b', '79, GPU has fallen off the bus.'));
  assert.equal(await access.check([], 100), ['nothing', 'nothing']);
  appendFileSync(file('kmsg'), xid('3b', '31, pid=7, name=python3, MMU Fault'));
  appendFileSync(file('kmsg'), xid('5e', '79, GPU has fallen off the bus.').replace('4,', '12,'));
  assert.equal(await access.check([], 100), ['nothing', 'nothing'], 'a program wrote the second');
  // The driver has stopped to answer because of it.
  says(['no answer'], 9);
  appendFileSync(file('kmsg'), xid('5e', '79, pid=7, name=python3, GPU has fallen off the bus.'));
  const fallen = { cause: 'dead', reason: `Xid 79, it has fallen off the bus${CURE}` };
  assert.equal(await access.check([], 100), ['unknown', fallen]);
});

test('a deadly Xid error counts until the driver shows that the GPU was reset', async () => {
  const { access, says, file } = twoGpus();
  const second = async (fields: string): Promise<unknown> => {
    says([WELL[0]!, `GPU-bb, 00000000:5E:00.0, ${fields}`]);
    return (await access.check([], 100))[1];
  };
  await second('41, P0, None');
  appendFileSync(file('kmsg'), '4,1,1,-;NVRM: Xid (PCI:0000:5e:00): 95, pid=1, Uncontained\n');
  const halted = { cause: 'dead', reason: `Xid 95, an uncontained memory error${CURE}` };
  for (const fields of ['41, P0, None', '[Unknown Error], P0, None', '41, P0, None'])
    assert.equal(await second(fields), halted, fields);
  assert.equal(await second('41, P0, Reset'), halted);
  assert.is(await second('41, P0, None'), 'nothing');
});

test('under an older driver, memory errors that are gone show that the GPU was reset', async () => {
  const { access, says, file } = twoGpus();
  writeFileSync(file('refused'), 'gpu_recovery_action\n');
  const withErrors = async (count: number): Promise<unknown> => {
    says([WELL[0]!, `GPU-bb, 00000000:5E:00.0, 41, P0, ${count}`]);
    return (await access.check([], 100))[1];
  };
  await withErrors(0);
  appendFileSync(file('kmsg'), '4,1,1,-;NVRM: Xid (PCI:0000:5e:00): 95, pid=1, Uncontained\n');
  for (const count of [0, 0, 2]) assert.is.not(await withErrors(count), 'nothing');
  assert.is(await withErrors(0), 'nothing');
});

test("in another pid namespace, an older driver's pids count only if it lists a probe's", async () => {
  const used = async (version: string, probe: string): Promise<unknown> => {
    const { access, file } = twoGpus();
    rmSync(file('proc/self/ns/pid'));
    symlinkSync('pid:[4026532000]', file('proc/self/ns/pid'));
    assert.not(access.seesForeignProcesses);
    mkdirSync(file('proc/7'));
    writeFileSync(file('proc/7/comm'), 'dockerd\n');
    writeFileSync(file('programs'), '41, GPU-bb\n');
    if (probe)
      writeFileSync(file('python'), `#!/bin/sh\ncd ${file('')}\n${probe}`, { mode: 0o755 });
    const line = `NVRM version: NVIDIA UNIX Open Kernel Module for x86_64  ${version}  Release\n`;
    writeFileSync(file('version'), line);
    return (await access.usedBy([{ id: 'k', pid: 41 }]))[0];
  };
  assert.equal(await used('595.45.04', ''), [1]);
  assert.equal(await used('580.105.08', 'echo 7, GPU-aa >>programs; echo 7; cat'), [1]);
  for (const probe of ['echo 9007, GPU-aa >>programs; echo 7; cat', 'echo 41; cat', 'exit 1', ''])
    assert.equal(await used('580.105.08', probe), [], probe);
});

test("an agent outside its engine's pid namespace matches no pids, and says why", async () => {
  const { access, file } = twoGpus();
  rmSync(file('proc/self/ns/pid'));
  symlinkSync('pid:[4026532000]', file('proc/self/ns/pid'));
  writeFileSync(file('programs'), '41, GPU-bb\n');
  const kernels = [{ id: 'k', pid: 41 }];
  assert.equal(await access.usedBy(kernels), [[]]);
  assert.match((await access.read(kernels))[0]!.whyUnmetered ?? '', 'pid namespace');
  mkdirSync(file('proc/7'));
  writeFileSync(file('proc/7/comm'), 'dockerd\n');
  assert.equal(await access.usedBy(kernels), [[1]]);
  assert.is((await access.read(kernels))[0]!.whyUnmetered, undefined);
});

test('programs that are no kernels of ours are foreign when they hold memory', async () => {
  const { access, file } = twoGpus();
  const lines = ['41, GPU-aa, 900, python3', '42, GPU-bb, 60, dcgm', '43, GPU-bb, [N/A], Xorg'];
  writeFileSync(file('programs'), lines.join('\n'));
  assert.equal(await access.check([{ id: 'k', pid: 41 }], 100), ['nothing', 'nothing']);
  const reason = 'process 41 (python3) holds 900 MB of its memory';
  assert.equal(await access.check([], 100), [{ cause: 'foreign', reason }, 'nothing']);
  // In a container with process numbers of its own, 41 may be anybody.
  rmSync(file('proc/self/ns/pid'));
  symlinkSync('pid:[4026532000]', file('proc/self/ns/pid'));
  assert.equal(await access.check([], 100), ['nothing', 'nothing']);
});

const LIMITS = { gpuCheckMs: 0, gpuChecks: 3, gpuForeignMb: 100 };
type Answer = GpuHealthProblem | 'nothing' | 'unknown' | Error;

/** The health of one GPU after each of these answers. */
async function judged(answers: readonly Answer[], guard: GpuAccessGuard): Promise<string[]> {
  let answer: Answer = 'nothing';
  const check = async () => {
    if (answer instanceof Error) throw answer;
    return [answer];
  };
  const health = new GpuHealthMonitor(guard, { check } as unknown as GpuAccessControl, LIMITS, log);
  const told: string[] = [];
  for (answer of answers) {
    await health.poll();
    told.push(health.next().unfitGpus?.[0]?.cause ?? '');
  }
  return told;
}

test('GpuAccessGuard believes a dead GPU at once, but recovery and timeouts only if repeated', async () => {
  const guard = new GpuAccessGuard(1, undefined, log);
  const dead = { cause: 'dead', reason: 'lost' } as const;
  const silent = new Error('no answer');
  assert.equal(await judged([dead, 'nothing', 'unknown', 'nothing', 'nothing'], guard), [
    ...['dead', 'dead', 'dead', 'dead', ''],
  ]);
  assert.equal(await judged([silent, silent, 'nothing', silent, silent, silent], guard), [
    ...['', '', '', '', '', 'doubtful'],
  ]);
});

test('a program on a GPU that a cell has may be the own child of that cell', async () => {
  const guard = new GpuAccessGuard(1, undefined, log);
  const foreign = { cause: 'foreign', reason: 'process 7' } as const;
  guard.gpus.take('k', 1, [0]);
  assert.equal(await judged([foreign, foreign, foreign, foreign], guard), ['', '', '', '']);
  guard.gpus.release('k', 1);
  assert.equal(await judged([foreign, foreign, foreign], guard), ['', '', 'foreign']);
});

test('cells get no dead GPU, and one with a foreign program last', () => {
  const { gpus } = new GpuAccessGuard(3, undefined, log);
  gpus.take('a', 1, [0]);
  gpus.bind('a', [0]);
  gpus.release('a', 1);
  gpus.avoid([0], [1]);
  assert.is(gpus.take('a', 2, [0]), 'restart-process');
  gpus.unbind('a');
  assert.equal(gpus.take('a', 2, [0]), [2]);
  assert.equal(gpus.take('b', 1, [1]), [1]);
  assert.is(gpus.take('c', 1, [2]), 'busy');
});

test('a desktop service only reduces the memory that cells can share', async () => {
  const { access, file } = twoGpus();
  const { gpus } = new GpuAccessGuard(2, access, log, { gpuContextMb: 0 });
  writeFileSync(file('programs'), `41, GPU-aa, 400, desktop\n${'42, GPU-bb, 900, a\n'.repeat(30)}`);
  const [small, many] = await access.check([], AGENT_LIMITS.gpuForeignMb);
  assert.equal([small, (many as GpuHealthProblem).cause], ['nothing', 'foreign']);
  assert.equal(gpus.take('a', 1, [0], { shared: true, vramMb: 40_000 }), [0]);
  assert.is(gpus.take('b', 1, [0], { shared: true, vramMb: 39_601 }), 'busy');
  assert.equal(gpus.take('b', 1, [0], { shared: true, vramMb: 39_600 }), [0]);
});

test("a handover waits for the leaving process, not for the GPU's total", async () => {
  const { access, says, file } = twoGpus();
  const guard = new GpuAccessGuard(2, access, log, { gpuFreeMs: 1 });
  for (const [pid, command] of Object.entries({ 41: 'python', 50: 'desktop', 60: '' })) {
    mkdirSync(file(`proc/${pid}`));
    writeFileSync(file(`proc/${pid}/cmdline`), command);
  }
  const [one, two] = [guard.devicesOf('k1'), guard.devicesOf('k2')];
  const opensBeside = async (pid: number): Promise<boolean> => {
    says(['GPU-aa, 100']);
    await one.open!(41, [0]);
    one.bind([0]);
    one.unbind();
    says(['GPU-aa, 900']);
    writeFileSync(file('programs'), `${pid}, GPU-aa, 800, program`);
    two.take(1, [0], { shared: false, vramMb: 0 });
    const [opened] = await Promise.allSettled([two.open!(42, [0])]);
    two.release(1);
    return opened.status === 'fulfilled';
  };
  assert.ok(await opensBeside(50), 'the desktop has grown');
  assert.not.ok(await opensBeside(41), 'the kernel is still there');
  assert.not.ok(await opensBeside(60), 'its orphan is still exiting');
});

test('budgets follow the tightest cgroup above the agent', () => {
  for (const [line, top, name, none] of [
    ['0::/job/step', 'cgroups', 'memory.max', 'max'],
    ['4:memory:/job/step\n0::/', 'cgroups/memory', 'memory.limit_in_bytes', String(2 ** 63)],
  ] as const) {
    const { file } = twoGpus();
    writeFileSync(file('proc/self/cgroup'), `${line}\n`);
    mkdirSync(file(`${top}/job/step`), { recursive: true });
    writeFileSync(file(`${top}/job/step/${name}`), `${none}\n`);
    writeFileSync(file(`${top}/job/${name}`), `${64 * 2 ** 20}\n`);
    assert.is(hostRamLimitMb({ proc: file('proc'), cgroups: file('cgroups') }), 64);
  }
});

test.run();
