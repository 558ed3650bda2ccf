import type { StateUnit } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { estimateLoadMbWithCopies } from './load-memory-estimate.ts';
import type { SupervisorLimits } from './options.ts';

/** Id of the unit of saved state in which the Python helper lists the imported modules. */
export const IMPORTS_UNIT_ID = 'ambient:imports';
/**
 * Average bytes per module in the saved list of imports, to estimate their number from its size.
 */
const BYTES_A_MODULE = 28;
/** A rough size of one imported module in memory. */
const MB_A_MODULE = 0.15;

/** Estimates the memory that the modules in a saved list of imports take. */
export function importsMb(imports: StateUnit | undefined): number {
  return ((imports?.skeleton.bytes ?? 0) / BYTES_A_MODULE) * MB_A_MODULE;
}

/**
 * A spare is any standby but the first. Libraries such as PyTorch take hundreds of MB per process,
 * so if a kernel imports many modules, a spare only fetches its blobs and loads them on demand.
 */
export class SpareStandbyPolicy {
  is = false;
  readonly #table: { readonly log: KernelLogStateMachine };
  readonly #heavyBytes: number;
  /** The units (groups of saved variables) whose blob files have been fetched to this host. */
  readonly #fetched = new WeakSet<StateUnit>();

  constructor(table: { readonly log: KernelLogStateMachine }, { spareModules }: SupervisorLimits) {
    this.#table = table;
    this.#heavyBytes = spareModules * BYTES_A_MODULE;
  }

  /**
   * Whether this standby should postpone loading variables, to save memory. `loaded` is the list of
   * imports that its process has loaded so far.
   */
  putsOff(loaded: StateUnit | undefined): boolean {
    const { units, running } = this.#table.log;
    const wanted = units.get(IMPORTS_UNIT_ID);
    if (!this.is || this.#heavyBytes === 0 || wanted === undefined) return false;
    if (wanted.version === loaded?.version || this.#isHeavy(loaded)) return false;
    // Also postpone while a cell runs: its list of imports is incomplete, and may yet become large.
    return running !== undefined || this.#isHeavy(wanted);
  }

  /** Estimates what loading `units` adds to a process that has the imports `loaded`. */
  growthMb(units: readonly StateUnit[], loaded: StateUnit | undefined): number {
    const newMb = importsMb(units.find(({ id }) => id === IMPORTS_UNIT_ID)) - importsMb(loaded);
    return estimateLoadMbWithCopies(units) + Math.max(0, newMb);
  }

  /** Fetches the blob files of all saved variables to this host, without loading them. */
  async fetch(ensure: (units: readonly StateUnit[]) => Promise<void>): Promise<void> {
    const units = this.#unfetched();
    await ensure(units);
    for (const unit of units) this.#fetched.add(unit);
  }

  get lacksFiles(): boolean {
    return this.#unfetched().length > 0;
  }

  #unfetched(): StateUnit[] {
    return [...this.#table.log.units.values()].filter((unit) => !this.#fetched.has(unit));
  }

  #isHeavy(imports: StateUnit | undefined): boolean {
    return imports !== undefined && imports.skeleton.bytes >= this.#heavyBytes;
  }
}
