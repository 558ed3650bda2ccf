import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';

/** A GPU as the driver reports it. */
export interface NvidiaGpu {
  /** The GPU's index in PCI bus order, which CUDA follows with CUDA_DEVICE_ORDER=PCI_BUS_ID. */
  readonly index: number;
  readonly uuid: string;
  /** Total memory of the GPU in MB, or 0 if the driver does not report it. */
  readonly memoryMb: number;
  readonly isUnified?: true;
  readonly name: string;
  /** Path of the GPU's device file, /dev/nvidiaN. */
  readonly path: string;
}

/** How to query the driver. Tests substitute their own program and paths. */
export interface NvidiaQueryOptions {
  readonly program: string;
  /** Timeout of one nvidia-smi query. A failed GPU can block the driver for a long time. */
  readonly limitMs: number;
  /** The driver's directory with one subdirectory per GPU. */
  readonly cards: string;
  /** The Linux kernel log; defaults to /dev/kmsg. */
  readonly kernelLog?: string;
  /** The Python that starts CUDA for a probe; defaults to python3. */
  readonly python?: string;
}

/** WSL adds this directory to the PATH of login shells, but not to that of services or sudo. */
const WSL_PROGRAM = '/usr/lib/wsl/lib/nvidia-smi';

export function findNvidiaSmi(path = process.env['PATH'] ?? '', exists = existsSync): string {
  const isOnPath = (): boolean => path.split(':').some((each) => exists(join(each, 'nvidia-smi')));
  return exists(WSL_PROGRAM) && !isOnPath() ? WSL_PROGRAM : 'nvidia-smi';
}

export const DEFAULT_NVIDIA_QUERY_OPTIONS: NvidiaQueryOptions = {
  program: findNvidiaSmi(),
  // Without persistence mode each query initializes the driver, which can take 25 s.
  limitMs: 60_000,
  cards: '/proc/driver/nvidia/gpus',
};

const FORMAT = '--format=csv,noheader,nounits';
const MAX_OUTPUT_BYTES = 1_048_576;
/** Matches the error that replaces nvidia-smi's whole output when one GPU is lost. */
const ONE_IS_LOST = /Unable to determine the device handle|GPU is lost/i;
/** What the driver reports as the memory of a GPU that uses the host's, as on DGX Spark. */
const NO_OWN_MEMORY = /N\/A|Not Supported/;

/** A GPU that cannot be used. */
export interface UnusableGpu {
  readonly kind: 'lost' | 'mig';
  /** the GPU's UUID, or the driver's name for a lost GPU whose UUID is unknown */
  readonly gpu: string;
}

export function unusableGpuText({ kind, gpu }: UnusableGpu): string {
  return kind === 'lost'
    ? `${gpu} is lost: the driver cannot reach it until a reboot`
    : `${gpu} is in MIG mode, which is not supported`;
}

/** The usable and the unusable GPUs of a host. */
export interface DetectedGpus {
  readonly gpus: NvidiaGpu[];
  readonly leftOut: UnusableGpu[];
}

/**
 * The NVIDIA GPUs of this host; none if there is no driver.
 * @throws NbosError gpu-unusable if the driver does not answer
 */
export async function detectNvidiaGpus(
  places = DEFAULT_NVIDIA_QUERY_OPTIONS,
): Promise<DetectedGpus> {
  const fields = '--query-gpu=index,uuid,pci.bus_id,memory.total,name';
  const { text = '', lost } = await askAroundLost(places, fields);
  const all = await Promise.all(splitSmiLines(text).map((line) => gpuOf(places, line)));
  // Several GPUs would each count the same memory.
  if (all.length === 1 && NO_OWN_MEMORY.test(splitSmiFields(text)[3] ?? ''))
    all[0] = { ...all[0]!, memoryMb: Math.floor(totalmem() / 2 ** 20), isUnified: true };
  const divided = all.length === 0 ? [] : await dividedGpus(places);
  const leftOut = [
    ...lost.map((gpu): UnusableGpu => ({ kind: 'lost', gpu })),
    ...divided.map((gpu): UnusableGpu => ({ kind: 'mig', gpu })),
  ];
  const gpus = all.filter(({ uuid }) => !divided.includes(uuid));
  return { gpus: gpus.sort((a, b) => a.index - b.index), leftOut };
}

export async function nvidiaGpus(places = DEFAULT_NVIDIA_QUERY_OPTIONS): Promise<NvidiaGpu[]> {
  return (await detectNvidiaGpus(places)).gpus;
}

async function gpuOf(places: NvidiaQueryOptions, line: string): Promise<NvidiaGpu> {
  const [index = '', uuid = '', bus = '', memory, ...name] = splitSmiFields(line);
  if (line.includes('(nvgpu)'))
    throw new NbosError(
      'gpu-unusable',
      `${name.join(', ')} is the GPU of a Jetson board, which is not supported`,
      'Run this host without GPUs, with --gpus-per-host 0.',
    );
  if (!/^\d+$/.test(index) || !/^GPU-[\w-]+$/.test(uuid))
    throw nvidiaSmiError(places, `it answered "${line.slice(0, 80)}"`);
  const path = `/dev/nvidia${await minorOf(places, bus, index)}`;
  return { index: Number(index), uuid, memoryMb: Number(memory) || 0, name: name.join(', '), path };
}

/** UUIDs of the GPUs in Multi-Instance GPU (MIG) mode, which a process cannot use as a whole. */
async function dividedGpus(places: NvidiaQueryOptions): Promise<string[]> {
  const answer = await queryNvidiaSmi(places, '--query-gpu=uuid,mig.mode.current').catch(
    (error) => {
      // Drivers before version 450 have no Multi-Instance GPU (MIG) mode, and reject this field.
      if (!(error as Error).message.includes('not a valid field')) throw error;
    },
  );
  const modes = splitSmiLines(answer ?? '').map(splitSmiFields);
  return modes.flatMap(([uuid, mode]) => (mode === 'Enabled' ? [uuid!] : []));
}

/** UUIDs of the GPUs that each process uses, by the pid that the driver reports. */
export async function gpuUuidsByPid(
  places = DEFAULT_NVIDIA_QUERY_OPTIONS,
): Promise<Map<number, string[]>> {
  const answer = await queryNvidiaSmi(places, '--query-compute-apps=pid,gpu_uuid');
  const users = new Map<number, string[]>();
  for (const line of splitSmiLines(answer ?? '')) {
    const [pid, uuid] = line.split(',').map((field) => field.trim());
    if (!/^\d+$/.test(pid ?? '') || uuid === undefined) continue;
    users.getOrInsert(Number(pid), []).push(uuid);
  }
  return users;
}

/** The pids that have used a GPU's cores in a sample of one second. */
export async function sampleComputingPids(places: NvidiaQueryOptions): Promise<number[]> {
  const answer = await runQuery(places, ['pmon', '-c', '1', '-s', 'u']);
  const rows = splitSmiLines(answer ?? '').map((line) => line.trim().split(/\s+/));
  return rows.flatMap(([, pid, , percent]) => (Number(percent) > 0 ? [Number(pid)] : []));
}

/** Queries a numeric field of each GPU, by UUID. Omits GPUs that report no number. */
export async function queryNumericGpuField(
  field: string,
  places = DEFAULT_NVIDIA_QUERY_OPTIONS,
): Promise<Map<string, number>> {
  const answer = await queryNvidiaSmi(places, `--query-gpu=uuid,${field}`);
  const pairs = splitSmiLines(answer ?? '').map((line) =>
    line.split(',').map((field) => field.trim()),
  );
  const told = pairs.filter(([, percent]) => /^\d+$/.test(percent ?? ''));
  return new Map(told.map(([uuid, percent]) => [uuid!, Number(percent)]));
}

/** Finds the N in a GPU's /dev/nvidiaN, which can differ from the GPU's index in nvidia-smi. */
async function minorOf({ cards }: NvidiaQueryOptions, bus: string, index: string): Promise<string> {
  const folder = bus.toLowerCase().replace(/^0000(?=[0-9a-f]{4}:)/, '');
  if (!/^[0-9a-f:.]+$/.test(folder)) return index;
  return /^Device Minor:\s*(\d+)\s*$/m.exec(await informationOf(cards, folder))?.[1] ?? index;
}

function informationOf(gpus: string, bus: string): Promise<string> {
  return readFile(join(gpus, bus, 'information'), 'utf8').catch(() => '');
}

/**
 * Runs an nvidia-smi query, which prints one line per GPU or process. Undefined if nvidia-smi is
 * missing, which means that the host has no driver. Rejects `gpu-unusable`.
 */
export async function queryNvidiaSmi(
  places: NvidiaQueryOptions,
  fields: string,
): Promise<string | undefined> {
  return (await askAroundLost(places, fields)).text;
}

/** One lost GPU fails every query as a whole, so the GPUs are then asked one by one. */
async function askAroundLost(
  places: NvidiaQueryOptions,
  fields: string,
): Promise<{ text: string | undefined; lost: string[] }> {
  try {
    return { text: await runQuery(places, [fields, FORMAT]), lost: [] };
  } catch (error) {
    if (!ONE_IS_LOST.test((error as Error).message)) throw error;
    const gpus = await gpuNames(places);
    const ask = (gpu: string) =>
      runQuery(places, [fields, '-i', gpu, FORMAT]).catch(() => undefined);
    const answers = await Promise.all(gpus.map(ask));
    if (answers.every((answer) => answer === undefined)) throw error;
    return { text: answers.join(''), lost: gpus.filter((_, at) => answers[at] === undefined) };
  }
}

/** The UUID, or else the PCI address, of each GPU that the driver has detected. */
async function gpuNames({ cards }: NvidiaQueryOptions): Promise<string[]> {
  const nameOf = async (bus: string): Promise<string> =>
    /^GPU UUID:\s*(GPU-[\w-]+)\s*$/m.exec(await informationOf(cards, bus))?.[1] ?? bus;
  return Promise.all((await readdir(cards).catch(() => [])).map(nameOf));
}

function runQuery(
  places: NvidiaQueryOptions,
  words: readonly string[],
): Promise<string | undefined> {
  const { program, limitMs } = places;
  const options = {
    timeout: limitMs,
    killSignal: 'SIGKILL',
    maxBuffer: MAX_OUTPUT_BYTES,
  } as const;
  return new Promise((resolve, reject) => {
    execFile(program, words, options, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else if (error.code === ('ENOENT' as never)) resolve(undefined);
      else if (error.killed)
        reject(nvidiaSmiError(places, `it did not answer within ${limitMs} ms`));
      else {
        const said = (stdout.trim() || stderr.trim() || error.message).split('\n')[0] ?? '';
        reject(nvidiaSmiError(places, `it ended with "${said.slice(0, 200)}"`));
      }
    });
  });
}

export function splitSmiFields(line: string): string[] {
  return line.split(',').map((field) => field.trim());
}

export function splitSmiLines(text: string): string[] {
  return text.split('\n').filter((line) => line.trim() !== '');
}

export const DRIVER_MESSAGE_PREFIX = 'the NVIDIA driver of this host: ';

export function nvidiaSmiError({ program }: NvidiaQueryOptions, reason: string): NbosError {
  return new NbosError(
    'gpu-unusable',
    `${DRIVER_MESSAGE_PREFIX}${program}: ${reason}`,
    'After a driver update, reboot. Otherwise run `nvidia-smi` by hand, or leave its GPUs out with --gpus-per-host 0 (gpusPerHost in a site file).',
  );
}

/**
 * The driver's full version, such as 580.65.06.
 * @throws NbosError gpu-unusable
 */
export async function nvidiaDriverVersion(places = DEFAULT_NVIDIA_QUERY_OPTIONS): Promise<string> {
  const answer = (await queryNvidiaSmi(places, '--query-gpu=driver_version')) ?? '';
  const version = /^\d[\d.]*/m.exec(answer)?.[0];
  if (version !== undefined) return version;
  throw new NbosError('gpu-unusable', "nvidia-smi does not report the driver's version");
}

/** The first driver that can park a process. */
export function minParkingDriverVersion(arch = process.arch): number {
  return arch === 'arm64' ? 595 : 575;
}
