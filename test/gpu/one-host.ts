import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'uvu';
import * as assert from 'uvu/assert';
import { minParkingDriverVersion, nvidiaGpus } from '../../live/agent/gpu/nvidia-smi.ts';
import { readDriverMajorVersion } from '../../live/doctor/gpu-features.ts';
import { CUDA_SHIM_PENDING_TEXT, type ParkingStatus } from '../../live/protocol/wire/gpu-memory.ts';
import { startEngines } from '../live/agent/container/engines.ts';
import { skipAloud } from '../support/skip.ts';
import { type NotebookClient, textOf } from '../system/e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import { pythonWithTorch } from './device.ts';

/** The first import of torch reads gigabytes. */
export const CELL_MS = 150_000;
/** With NBOS_TEST_CONTAINERS=1 kernels run in containers, and their leases are enforced. */
export const IS_CONTAINED = process.env['NBOS_TEST_CONTAINERS'] === '1';
/** The GPUs that the tests use. */
export const GPUS = (await nvidiaGpus()).slice(0, 2);
export const IS_PRETEND = process.env['NBOS_TEST_PRETEND'] === '1';
export const DRIVER_VERSION = await readDriverMajorVersion();
export const CAN_PARK = DRIVER_VERSION >= minParkingDriverVersion();

/** With these, 4 MB are a large state, and a cell after its first save is too short to be saved. */
export const LAGGING = [
  'saveWithCellMs=1',
  'slowSaveMs=1',
  'saveShare=0.001',
  'saveIdleMs=1h',
  'gpuCopyMb=2',
];

/** Python expressions: the UUID of `cuda:0`, and the MB that the pretend driver has copied off. */
export const GPU = "'GPU-%s' % torch.cuda.get_device_properties(0).uuid";
export const DRIVER = "__import__('ctypes').CDLL('libcuda.so.1')";
export const COPIED_MB = `${DRIVER}.pretend_bytes_to_host() >> 20`;
export const PID = "print(__import__('os').getpid(), open('/proc/self/stat').read().split()[21])";

/** Returns `test`, or on a driver that cannot park a stand-in that skips each test aloud. */
export function ifParking(test: Test): Test {
  const skip = (name: string): void =>
    skipAloud(test, name, `it needs driver ${minParkingDriverVersion()}`);
  return CAN_PARK ? test : Object.assign(skip, test);
}

export function onPretend(test: Test, name: string, body: () => Promise<void>): void {
  if (IS_PRETEND) test(name, body);
  else skipAloud(test, name, 'it needs the counters and faults of the pretend driver');
}

/** A notebook whose cells must succeed, unless a test asks for their failure. */
export class Notebook {
  readonly id: string;
  readonly client: NotebookClient;

  constructor({ id, client }: { id: string; client: NotebookClient }) {
    this.id = id;
    this.client = client;
  }

  async printed(code: string, metadata: Record<string, unknown> = {}): Promise<string> {
    const { text, reply } = await this.client.run(code, { limitMs: CELL_MS, metadata });
    assert.is(reply['status'], 'ok', `${code}\n${text}${JSON.stringify(reply)}`);
    return text.trim();
  }

  /** The error, and what was printed beside it. */
  async failure(code: string): Promise<string> {
    const { text, reply } = await this.client.run(code, { limitMs: CELL_MS });
    assert.is(reply['status'], 'error', text);
    return `${reply['ename']}: ${reply['evalue']}\n${text}`;
  }
}

/** A host with the GPUs, or a host for each, and one replica of each kernel. */
export class OneHost {
  readonly system: System;
  readonly #end: () => Promise<unknown[]>;
  #neighbour: Notebook | undefined;

  private constructor(system: System, end: () => Promise<unknown[]>) {
    this.system = system;
    this.#end = end;
  }

  /** Most tests are about leases of whole GPUs, so by default every cell has one. */
  static async up(
    options: readonly string[] = [],
    hosts = 1,
    flags = ['--take-gpus', 'always', '--policy', 'fair'],
    gpus = GPUS,
  ): Promise<OneHost> {
    const engines = IS_CONTAINED ? await startEngines(1) : undefined;
    const workspace = mkdtempSync(join(engines?.folder ?? tmpdir(), 'nbos-gpu-work-'));
    // Kernels in containers run as another user.
    if (engines) chmodSync(workspace, 0o777);
    const place = engines
      ? ['--docker', engines.all[0]!.engine]
      : ['--python', await pythonWithTorch()];
    // Tests fill the GPUs with a program of their own.
    const settings = ['gpuForeignMb=1000000', ...options].flatMap((option) => ['--set', option]);
    const end = async () => {
      if (engines === undefined) rmSync(workspace, { recursive: true, force: true });
      return (await engines?.stop()) ?? [];
    };
    const system = await System.up([
      ...['--hosts', String(hosts), '--replicas', '1', ...LONG_HOST_TIMEOUT, ...settings, ...place],
      ...flags,
      ...['--workspace', workspace, '--gpu-device', ...gpus.map(({ uuid }) => uuid)],
    ]).catch(async (error) => {
      await end();
      throw error;
    });
    const host = new OneHost(system, end);
    await host.untilTried();
    return host;
  }

  /** Waits until each host's trials have a result, and returns the first host's for parking. */
  untilTried(): Promise<ParkingStatus> {
    return this.system.until(
      'parking has been tried',
      async () => {
        const { hosts } = await this.system.status();
        const isOver = hosts.every(
          ({ parking, whyNoRoom }) =>
            (parking?.state === 'on' || parking?.state === 'off') &&
            whyNoRoom !== CUDA_SHIM_PENDING_TEXT,
        );
        return isOver && hosts[0]?.parking;
      },
      CELL_MS,
    );
  }

  async notebook(gpus = 1): Promise<Notebook> {
    return new Notebook(await this.system.notebook({ KERNEL_GPUS: String(gpus) }));
  }

  /** A notebook that never starts CUDA. */
  async neighbour(): Promise<Notebook> {
    this.#neighbour ??= await this.notebook(0);
    return this.#neighbour;
  }

  /** A neighbour's cell takes all GPUs; gives the MB that are in use on them meanwhile. */
  async evict(): Promise<number> {
    const used =
      "subprocess.getoutput('nvidia-smi --query-gpu=memory.used --format=csv,noheader,nounits')";
    const code = `# nbos: gpus=${GPUS.length}\nimport subprocess\nprint('in use:', sum(map(int, ${used}.split())))`;
    // Only a cell from a notebook's front end is told why it waits.
    const text = await (await this.neighbour()).printed(code, { cellId: 'evict' });
    return Number(/in use: (\d+)/.exec(text)?.[1]);
  }

  /** A new notebook's cell holds one GPU until `end`; `card` is its CUDA_VISIBLE_DEVICES. */
  async hold(): Promise<{ gpu: string; end(): Promise<void> }> {
    const { id, client } = await this.notebook(0);
    const code = `# nbos: gpus=1
import os, time
print('holds', os.environ['CUDA_VISIBLE_DEVICES'] + '.', flush=True)
time.sleep(3600)`;
    const { outputs } = client.execute(code, { limitMs: CELL_MS });
    const said = async () => /holds (\d+)[,.]/.exec(textOf(outputs))?.[1];
    const gpu = await this.system.until('a neighbour holds a card', said, CELL_MS);
    return { gpu, end: () => this.system.json(`/api/kernels/${id}`, { method: 'DELETE' }) };
  }

  async stop(): Promise<void> {
    assert.equal([...(await this.system.stop()), ...(await this.#end())], [], 'left behind');
  }
}
