import type { GpuHealthProblem } from './access-control-types.ts';
import {
  type NvidiaQueryOptions,
  nvidiaSmiError,
  queryNvidiaSmi,
  splitSmiFields,
  splitSmiLines,
} from './nvidia-smi.ts';
import { normalizePciAddress, XidLogReader } from './xid-errors.ts';

/**
 * Xid errors after which nothing runs on the GPU until it is reset. Those that a program causes by
 * its own fault (13, 31, 43, 45, 109…) or that hit one program only (94) are left out. See
 * https://docs.nvidia.com/deploy/xid-errors/analyzing-xid-catalog.html
 */
const DEADLY_XIDS: ReadonlyMap<number, string> = new Map([
  [62, 'its microcontroller has halted'],
  [79, 'it has fallen off the bus'],
  [95, 'an uncontained memory error'],
  [119, 'its firmware does not answer'],
  [120, 'its firmware has failed'],
  [140, 'an unrecovered memory error'],
  [143, 'it could not be initialised'],
]);

/** What nvidia-smi prints instead of a value when the GPU has failed. `[N/A]` is harmless. */
const FAILED = /GPU is lost|requires reset/i;
/**
 * Matches nvidia-smi's text for an unreadable value. The GPU may work although one sensor fails.
 */
const UNKNOWN = /Unknown Error/i;

/** Health fields to query, the most informative first. Older drivers reject unknown fields. */
const ADVICE = ['gpu_recovery_action', 'ecc.errors.uncorrected.volatile.total', 'name'] as const;

/** A finding of the driver. `lastsUntilReset`: the driver reports it until the GPU is reset. */
interface Diagnosis {
  readonly finding: GpuHealthProblem;
  readonly lastsUntilReset: boolean;
}

interface Gpu {
  readonly uuid: string;
  readonly index: number;
}

/** Diagnoses NVIDIA GPUs from nvidia-smi and the Xid errors in the Linux log. */
export class NvidiaHealthChecker {
  readonly #gpus: readonly Gpu[];
  readonly #uuids: readonly string[];
  readonly #places: NvidiaQueryOptions;
  readonly #log: XidLogReader;
  /** PCI address by UUID, remembered because a lost GPU no longer reports it. */
  readonly #buses = new Map<string, string>();
  /** GPUs with a deadly Xid error; `isConfirmed`: the driver has asked for a reset too */
  readonly #halted = new Map<
    string,
    { readonly finding: GpuHealthProblem; isConfirmed: boolean }
  >();
  readonly #lost = new Set<string>();
  #advice = 0;

  constructor(gpus: readonly Gpu[], places: NvidiaQueryOptions) {
    this.#gpus = gpus;
    this.#uuids = gpus.map(({ uuid }) => uuid);
    this.#places = places;
    this.#log = new XidLogReader(places.kernelLog);
  }

  /**
   * Findings by UUID: undefined for a healthy GPU, no entry for one that cannot be checked now.
   * Rejects `gpu-unusable` if the driver reports on no GPU.
   */
  async poll(): Promise<Map<string, GpuHealthProblem | undefined>> {
    for (const { bus, number } of await this.#log.next()) {
      const [what, uuid] = [DEADLY_XIDS.get(number), this.#uuidAt(bus)];
      if (what === undefined || uuid === undefined) continue;
      const { finding } = dead(`Xid ${number}, ${what}; reset the GPU and restart the agent`);
      this.#halted.set(uuid, { finding, isConfirmed: false });
    }
    // A lost GPU can make the whole driver query fail. Ignore that if an Xid error explains it.
    const told = await this.#askDriver().catch((error: unknown) => {
      if (this.#halted.size === 0) throw error;
      return new Map<string, Diagnosis | undefined>();
    });
    const found = new Map([...told].map(([uuid, said]) => [uuid, said?.finding]));
    for (const [uuid, halted] of this.#halted) {
      // If the driver reported the fault and no longer does, the GPU was reset. If it never
      // reported the fault, its silence proves nothing.
      const isWell = found.has(uuid) && found.get(uuid) === undefined;
      if (halted.isConfirmed && isWell) this.#halted.delete(uuid);
      else {
        halted.isConfirmed ||= told.get(uuid)?.lastsUntilReset === true;
        found.set(uuid, halted.finding);
      }
    }
    return found;
  }

  /** Whether the driver could not reach the GPU at the last check. */
  isLost(uuid: string): boolean {
    return this.#lost.has(uuid);
  }

  async #askDriver(): Promise<Map<string, Diagnosis | undefined>> {
    let answer: string;
    try {
      answer = await this.#answer();
    } catch (error) {
      // One lost GPU can make nvidia-smi fail for all, but the error then names that GPU.
      const uuid = this.#namedIn((error as Error).message);
      if (uuid === undefined) throw error;
      this.#lost.add(uuid);
      return new Map([[uuid, dead('the driver cannot reach it')]]);
    }
    const lines = splitSmiLines(answer).map(splitSmiFields);
    const listed = new Map(lines.map(([uuid, ...fields]) => [uuid, fields]));
    if (!this.#uuids.some((uuid) => listed.has(uuid)))
      throw nvidiaSmiError(this.#places, 'it no longer lists any of the GPUs');
    return new Map(this.#uuids.map((uuid) => [uuid, this.#judge(uuid, listed.get(uuid))]));
  }

  #judge(uuid: string, fields: readonly string[] | undefined): Diagnosis | undefined {
    const isLost = fields === undefined || fields.some((field) => field.includes('GPU is lost'));
    if (isLost) this.#lost.add(uuid);
    else this.#lost.delete(uuid);
    if (fields === undefined) return dead('nvidia-smi does not list it any more');
    const [bus = '', , , advice = ''] = fields;
    if (normalizePciAddress(bus) !== '') this.#buses.set(uuid, normalizePciAddress(bus));
    const failure = fields.find((field) => FAILED.test(field));
    if (failure !== undefined) return dead(`nvidia-smi says ${failure}`);
    const unknown = fields.find((field) => UNKNOWN.test(field));
    return this.#adviceOf(advice) ?? (unknown ? doubtful(`nvidia-smi says ${unknown}`) : undefined);
  }

  #adviceOf(advice: string): Diagnosis | undefined {
    switch (ADVICE[this.#advice]) {
      case 'gpu_recovery_action':
        if (/^((GPU )?Reset|(Node )?Reboot)$/.test(advice))
          return dead(`the driver asks for: ${advice}`);
        // "Drain" means that running work should finish and no new work should start.
        return advice.startsWith('Drain') ? doubtful(`the driver asks for: ${advice}`) : undefined;
      case 'ecc.errors.uncorrected.volatile.total':
        return Number(advice) > 0
          ? doubtful(`uncorrectable memory errors since its last reset: ${advice}`, true)
          : undefined;
      default:
        return undefined;
    }
  }

  async #answer(): Promise<string> {
    for (;;)
      try {
        const fields = `uuid,pci.bus_id,temperature.gpu,pstate,${ADVICE[this.#advice]}`;
        return (await queryNvidiaSmi(this.#places, `--query-gpu=${fields}`)) ?? '';
      } catch (error) {
        const isRefused = (error as Error).message.includes('not a valid field');
        if (!isRefused || this.#advice === ADVICE.length - 1) throw error;
        this.#advice++;
      }
  }

  /** nvidia-smi names a lost GPU by its PCI address, or else as `GPU1`. */
  #namedIn(message: string): string | undefined {
    const index = Number(/device handle for GPU(\d+):/.exec(message)?.[1]);
    if (normalizePciAddress(message) !== '') return this.#uuidAt(normalizePciAddress(message));
    return this.#gpus.find((gpu) => gpu.index === index)?.uuid;
  }

  #uuidAt(bus: string): string | undefined {
    return this.#uuids.find((uuid) => bus !== '' && this.#buses.get(uuid) === bus);
  }
}

function dead(reason: string): Diagnosis {
  return { finding: { cause: 'dead', reason }, lastsUntilReset: true };
}

function doubtful(reason: string, lastsUntilReset = false): Diagnosis {
  return { finding: { cause: 'doubtful', reason }, lastsUntilReset };
}

/** A program that holds memory of a GPU. */
export interface NvidiaGpuProcess {
  readonly pid: number;
  readonly uuid: string;
  readonly name: string;
  readonly memoryMb: number;
}

/** The processes whose GPU memory use the driver reports. */
export async function listGpuProcesses(places: NvidiaQueryOptions): Promise<NvidiaGpuProcess[]> {
  const fields = '--query-compute-apps=pid,gpu_uuid,used_gpu_memory,process_name';
  return splitSmiLines((await queryNvidiaSmi(places, fields)) ?? '').flatMap((line) => {
    const [pid, uuid = '', memory, ...name] = line.split(',').map((field) => field.trim());
    const program = { pid: Number(pid), uuid, name: name.join(', '), memoryMb: Number(memory) };
    return program.pid > 0 && program.memoryMb > 0 ? [program] : [];
  });
}
