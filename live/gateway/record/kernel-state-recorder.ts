import type { JournalKernelFactsLine } from '../../../core/record/journal.ts';
import type { NotebookStateResolver } from '../control/cells/notebook-state.ts';
import type { PickDependencies } from '../control/dependencies.ts';
import type { LiveKernel } from '../control/kernels/kernel.ts';
import type { JournalRecorder } from './journal.ts';

const SAMPLE_MS = 500;
/** Every cell is prepared for a moment. The journal has only those that somebody could notice. */
const MIN_PREPARING_MS = 1_000;

interface FactsRecorderOptions extends PickDependencies<'loop' | 'table'> {
  states: NotebookStateResolver;
  journal: Pick<JournalRecorder, 'kernel'>;
}

/**
 * Writes what only the gateway knows of each kernel to the journal, so that the past shows the same
 * states as the present did. It samples the kernels, which keeps this work out of a cell's way.
 */
export class KernelFactsRecorder {
  readonly #options: FactsRecorderOptions;
  /** by kernel: its last line as JSON, without the time */
  readonly #written = new WeakMap<LiveKernel, string>();
  #sampledAt = 0;

  constructor(options: FactsRecorderOptions) {
    this.#options = options;
  }

  /** Call several times a second. It has no timer of its own, which would wake an idle gateway. */
  tick(): void {
    const { loop, table } = this.#options;
    if (loop.now() - this.#sampledAt < SAMPLE_MS) return;
    this.#sampledAt = loop.now();
    for (const kernel of table) this.record(kernel);
  }

  /** Writes a line if the kernel's facts have changed. */
  record(kernel: LiveKernel): void {
    const { states, loop, journal } = this.#options;
    const members = kernel.isPerCell ? [] : [...kernel.members.values()];
    const known: Pick<JournalKernelFactsLine, 'facts' | 'hosts'> = {
      facts: states.factsOf(kernel, MIN_PREPARING_MS),
      hosts: members.flatMap(({ host, joined }) => (joined ? host : [])).sort(),
    };
    const text = JSON.stringify(known);
    if (this.#written.get(kernel) === text) return;
    this.#written.set(kernel, text);
    journal.kernel({ session: kernel.session, at: loop.now(), ...known });
  }
}
