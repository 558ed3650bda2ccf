/** Runs on the pretend machine of live-cards.bench.ts, and prints its results as JSON. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import seedrandom from 'seedrandom';
import type { FidelityReport } from '../../experiments/fidelity/fidelity.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { pythonWithTorch } from '../gpu/device.ts';
import { COPIED_MB, OneHost } from '../gpu/one-host.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import { type BenchResult, median } from './bench.ts';

const NOTEBOOKS = 20;
const CELLS_EACH = 8;
const ROUNDS = 3;
/** Each cell of a replay keeps 64 MB on its GPU. It needs no PyTorch, so 20 kernels start soon. */
const STARTUP = `
def _keep(info, kept=[]):
    import ctypes, os
    if kept or not os.environ['CUDA_VISIBLE_DEVICES']:
        return
    cuda, context, memory = ctypes.CDLL('libcuda.so.1'), ctypes.c_void_p(), ctypes.c_uint64()
    assert cuda.cuInit(0) == 0 and cuda.cuDevicePrimaryCtxRetain(ctypes.byref(context), 0) == 0
    cuda.cuCtxSetCurrent(context)
    kept.append(cuda.cuMemAlloc_v2(ctypes.byref(memory), ctypes.c_size_t(64 << 20)))
get_ipython().events.register('pre_run_cell', _keep)
del _keep
`;

/** Cells of 0.2 to 0.8 s, 1 to 25 s apart, so that two cores keep up with the restarts. */
function randomOrder(): Trace {
  const builder = new TraceBuilder();
  const random = seedrandom('cards');
  const shape = { cpuMillis: 0, memoryMb: 0, gpuMillis: 1_000, vramMb: 0 };
  for (let user = 0; user < NOTEBOOKS; user++) {
    let at = 22_000;
    const cells = Array.from({ length: CELLS_EACH }, () => {
      const submitMs = Math.round(at + 1_000 + 24_000 * random());
      const durationMs = Math.round(200 + 600 * random());
      at = submitMs + durationMs;
      return { submitMs, durationMs, shape };
    });
    const session = builder.addSession({
      id: `u${user}`,
      startMs: user * 1_000,
      endMs: at + 1_000,
    });
    for (const cell of cells) builder.addCell({ session, ...cell });
  }
  return builder.build({ name: 'cards', source: 'made for a comparison' });
}

async function replayed(settings: readonly string[]): Promise<FidelityReport> {
  const files = mkdtempSync(join(tmpdir(), 'nbos-replay-'));
  mkdirSync(join(files, 'profile_default/startup'), { recursive: true });
  writeFileSync(join(files, 'profile_default/startup/keep.py'), STARTUP);
  mkdirSync(join(files, 'work'));
  writeNativeTrace(randomOrder(), join(files, 'trace'));
  process.env['IPYTHONDIR'] = files;
  const system = await System.up([
    ...[
      '--hosts',
      '1',
      '--replicas',
      '1',
      '--policy',
      'fair',
      '--take-gpus',
      'always',
      '--gpu-device',
      'nvidia',
      ...LONG_HOST_TIMEOUT,
    ],
    ...['--workspace', join(files, 'work')],
    ...['--python', await pythonWithTorch(), ...settings.flatMap((each) => ['--set', each])],
  ]);
  const succeeds = async (...words: string[]): Promise<string> => {
    const { status, stdout, stderr } = await system.nbos(words, 900_000);
    if (status !== 0) throw new Error(`nbos ${words[0]}: ${stderr}`);
    return stdout;
  };
  try {
    const out = join(files, 'live');
    await succeeds('replay', '--trace', join(files, 'trace'), '--speed', '1', '--out', out);
    return JSON.parse(await succeeds('fidelity', out, '--json')) as FidelityReport;
  } finally {
    await system.stop();
    delete process.env['IPYTHONDIR'];
    rmSync(files, { recursive: true, force: true });
  }
}

async function sharing(): Promise<BenchResult[]> {
  // An option is the same on both sides, so the simulator waits for a GPU as long as the gateway.
  const common = ['maxSubscriptionRatio=4', 'parkedMb=16000', 'ownCardWaitMs=4000'];
  const [parked, ended] = [await replayed(common), await replayed([...common, 'parking=false'])];
  const count = (name: string): number => Number(parked.live[name as 'parkings']);
  const error = (name: string, { live, simulated, headlines }: FidelityReport): BenchResult => {
    const headline = headlines.find((each) => each.name === name);
    const was = headline?.live ?? Number(live[name as 'parkings']);
    const is = headline?.simulated ?? Number(simulated[name as 'parkings']);
    const value = (100 * Math.abs(is - was)) / was;
    const note = `live ${Number(was.toPrecision(4))}, simulated ${Number(is.toPrecision(4))}`;
    return { name: `error of ${name}`, value, unit: '%', target: 10, less: true, note };
  };
  return [
    {
      name: `${NOTEBOOKS} notebooks on 8 cards: cells in a rebuilt process`,
      value: count('rebuilt_cells'),
      unit: 'cells',
      target: 0,
      less: true,
      peer: Number(ended.live['rebuilt_cells']),
      note: `of ${NOTEBOOKS * CELLS_EACH}; the peer is parking=false`,
    },
    { name: 'cells that waited for their own GPU', value: count('own_card_waits'), unit: 'cells' },
    error('parkings', parked),
    error('restarts', ended),
    error('bound_gpu_hours', parked),
    error('delay_p50_ms', parked),
  ];
}

async function largeState(): Promise<BenchResult[]> {
  const host = await OneHost.up(['gpuCopyMb=2048']);
  try {
    const notebook = await host.notebook();
    const saved = () =>
      host.system.until(
        'the state is saved',
        async () => {
          const { pinned, stateBytes } = await host.system.kernel(notebook.id);
          return pinned.length === 0 && stateBytes >= 2 ** 30;
        },
        300_000,
      );
    await notebook.printed(`import time, torch
model = [torch.zeros(2 ** 24).cuda() for _ in range(16)]`);
    const [held, copied]: [number[], number[]] = [[], []];
    for (let round = 1; round <= ROUNDS; round++) {
      await saved();
      const text = await notebook.printed(`began = time.time()
copies = [layer.cpu() for layer in model]
took = time.time() - began
del copies
for at, layer in enumerate(model): layer[0].copy_(torch.tensor(${round} + at / 16))
print(took, time.time())`);
      const [tookS, endedS] = text.split(' ').map(Number);
      // The reply leaves when the lease has ended.
      held.push(Date.now() - 1000 * endedS!);
      copied.push(1000 * tookS!);
      await host.system.until('the lag is told', async () => {
        return (await host.system.kernel(notebook.id)).pinned.length > 0;
      });
    }
    await saved();
    const before = Number(await notebook.printed(`print(${COPIED_MB})`));
    await notebook.printed('y = 1');
    const after = Number(await notebook.printed(`time.sleep(2); print(${COPIED_MB})`));
    return [
      {
        name: 'copied by y = 1 beside 1 GB',
        value: after - before,
        unit: 'MB',
        target: 0,
        less: true,
      },
      {
        name: 'lease beyond a cell that changed 1 GB, against one copy',
        value: median(held.map((ms, at) => ms / copied[at]!)),
        unit: 'x',
        target: 1.5,
        less: true,
        note: `${Math.round(median(held))} ms against ${Math.round(median(copied))} ms`,
      },
    ];
  } finally {
    await host.stop();
  }
}

console.log(JSON.stringify([...(await largeState()), ...(await sharing())]));
