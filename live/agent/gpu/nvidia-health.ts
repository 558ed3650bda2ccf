import type { GpuFinding } from './access.ts';
import { askNvidia, linesOf, type NvidiaPlaces, unusable } from './nvidia.ts';
import { busOf, KernelLog } from './xid-errors.ts';

/**
 * Xid errors after which nothing runs on the card until it is reset. Those that a program causes by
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

/** What nvidia-smi says in place of a value when the card has failed; `[N/A]` means nothing. */
const FAILED = /GPU is lost|requires reset|Unknown Error/i;

/** What tells most of a card's health comes first. Older drivers refuse fields they don't know. */
const ADVICE = ['gpu_recovery_action', 'ecc.errors.uncorrected.volatile.total', 'name'] as const;

/** Tells what is wrong with NVIDIA's cards. */
export class NvidiaHealth {
  readonly #uuids: readonly string[];
  readonly #places: NvidiaPlaces;
  readonly #log: KernelLog;
  /** PCI address of each card by uuid, since a lost card does not tell it any more */
  readonly #buses = new Map<string, string>();
  #advice = 0;

  constructor(uuids: readonly string[], places: NvidiaPlaces) {
    this.#uuids = uuids;
    this.#places = places;
    this.#log = new KernelLog(places.kernelLog);
  }

  /**
   * By uuid; undefined: the card is well. A card that is left out cannot be judged at the moment.
   * Rejects `gpu-unusable` when the driver tells nothing of any card.
   */
  async look(): Promise<Map<string, GpuFinding | undefined>> {
    const xids = await this.#log.next();
    const lost = xids.flatMap(({ bus, number }): [string, GpuFinding][] => {
      const what = DEADLY_XIDS.get(number);
      const uuid = this.#uuidAt(bus);
      return what === undefined || uuid === undefined
        ? []
        : [[uuid, dead(`Xid ${number}, ${what}`)]];
    });
    // A card that is lost can keep the driver from answering at all.
    const told = await this.#askDriver().catch((error: unknown) => {
      if (lost.length === 0) throw error;
      return [];
    });
    return new Map([...told, ...lost]);
  }

  async #askDriver(): Promise<Map<string, GpuFinding | undefined>> {
    let answer: string;
    try {
      answer = await this.#answer();
    } catch (error) {
      // One lost card can keep nvidia-smi from telling of the others, but then it names that card.
      const uuid = this.#uuidAt(busOf((error as Error).message));
      if (uuid === undefined) throw error;
      return new Map([[uuid, dead('the driver cannot reach it')]]);
    }
    const lines = linesOf(answer).map((line) => line.split(',').map((field) => field.trim()));
    const listed = new Map(lines.map(([uuid, ...fields]) => [uuid, fields]));
    if (!this.#uuids.some((uuid) => listed.has(uuid)))
      throw unusable(this.#places, 'it lists none of the GPUs that were there');
    return new Map(this.#uuids.map((uuid) => [uuid, this.#judge(uuid, listed.get(uuid))]));
  }

  #judge(uuid: string, fields: readonly string[] | undefined): GpuFinding | undefined {
    if (fields === undefined) return dead('nvidia-smi does not list it any more');
    const [bus = '', , , advice = ''] = fields;
    if (busOf(bus) !== '') this.#buses.set(uuid, busOf(bus));
    const failure = fields.find((field) => FAILED.test(field));
    if (failure !== undefined) return dead(`nvidia-smi says ${failure}`);
    switch (ADVICE[this.#advice]) {
      case 'gpu_recovery_action':
        if (/^(Reset|Reboot)$/.test(advice)) return dead(`the driver asks for: ${advice}`);
        // The driver wants what runs there to finish, and nothing new to begin.
        return advice.startsWith('Drain') ? doubtful(`the driver asks for: ${advice}`) : undefined;
      case 'ecc.errors.uncorrected.volatile.total':
        return Number(advice) > 0
          ? doubtful(`uncorrectable memory errors since its last reset: ${advice}`)
          : undefined;
      default:
        return undefined;
    }
  }

  async #answer(): Promise<string> {
    for (;;)
      try {
        const fields = `uuid,pci.bus_id,temperature.gpu,pstate,${ADVICE[this.#advice]}`;
        return (await askNvidia(this.#places, `--query-gpu=${fields}`)) ?? '';
      } catch (error) {
        const isRefused = (error as Error).message.includes('not a valid field');
        if (!isRefused || this.#advice === ADVICE.length - 1) throw error;
        this.#advice++;
      }
  }

  #uuidAt(bus: string): string | undefined {
    return this.#uuids.find((uuid) => bus !== '' && this.#buses.get(uuid) === bus);
  }
}

function dead(reason: string): GpuFinding {
  return { cause: 'dead', reason };
}

function doubtful(reason: string): GpuFinding {
  return { cause: 'doubtful', reason };
}

/** A program that holds memory of a card. */
export interface NvidiaProgram {
  readonly pid: number;
  readonly uuid: string;
  readonly name: string;
  readonly memoryMb: number;
}

/** Those of which the driver tells how much memory they hold. */
export async function nvidiaPrograms(places: NvidiaPlaces): Promise<NvidiaProgram[]> {
  const fields = '--query-compute-apps=pid,gpu_uuid,used_gpu_memory,process_name';
  return linesOf((await askNvidia(places, fields)) ?? '').flatMap((line) => {
    const [pid, uuid = '', memory, ...name] = line.split(',').map((field) => field.trim());
    const program = { pid: Number(pid), uuid, name: name.join(', '), memoryMb: Number(memory) };
    return program.pid > 0 && program.memoryMb > 0 ? [program] : [];
  });
}
