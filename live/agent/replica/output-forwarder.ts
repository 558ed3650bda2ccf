import { runInBackground } from '../../../util/async/background.ts';
import { readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import type { StartEntry, SubmitEntry } from '../../protocol/log/entries.ts';
import { jupyterMessageToFrames } from '../../protocol/wire/codec.ts';
import type { NotifyGateway, OutputBackpressure } from '../interfaces.ts';
import type { Logger } from '../raft/options.ts';
import type { NumberedKernelOutput, ReplicaOutputBuffer } from './options.ts';

/** How many recent cells are remembered for attributing late output from their threads. */
const CELLS_KEPT = 16;

export interface OutputForwarderDependencies {
  readonly kernel: string;
  readonly member: number;
  readonly outputs: ReplicaOutputBuffer;
  readonly notify: NotifyGateway;
  readonly room: OutputBackpressure;
  readonly log: Logger;
}

interface KnownCell {
  readonly cell: number;
  readonly attempt: number;
}

const NO_CELL: KnownCell = { cell: -1, attempt: 0 };

/**
 * Numbers a kernel's outputs, attributes them to cells, and sends them to the gateway. While the
 * link's window is full, outputs are buffered and later sent in batches.
 */
export class OutputForwarder {
  readonly #deps: OutputForwarderDependencies;
  readonly #cells = new Map<string, KnownCell>();
  #latest = NO_CELL;
  #lastOfCell = -1;
  #parent: Uint8Array = new Uint8Array();
  #parentCell = NO_CELL;
  /** Pending while buffered outputs are being sent. Otherwise outputs are sent immediately. */
  #catchingUp: Promise<void> | undefined;
  /** Number of the next buffered output to send. */
  #from = 0;

  constructor(deps: OutputForwarderDependencies) {
    this.#deps = deps;
  }

  /** Number of the last output of the cell that began last, -1 for none. */
  get lastOfCell(): number {
    return this.#lastOfCell;
  }

  begin({ cell, attempt }: StartEntry, { msgId }: SubmitEntry): void {
    this.#latest = { cell, attempt };
    this.#lastOfCell = -1;
    this.#cells.set(msgId, this.#latest);
    this.#parent = new Uint8Array();
    this.#parentCell = NO_CELL;
    if (this.#cells.size > CELLS_KEPT) this.#cells.delete(this.#cells.keys().next().value!);
  }

  add(message: JupyterMessage): void {
    const { kernel, outputs, room, log } = this.#deps;
    const known = this.#cellOf(message.parent);
    const output = outputs.add(known.cell, known.attempt, message);
    if (known === this.#latest) this.#lastOfCell = output.seq;
    if (this.#catchingUp !== undefined) return;
    if (room() === undefined) this.#notify(output);
    else runInBackground(log, 'outputs were not sent', this.sendFrom(output.after + 1), { kernel });
  }

  /** Caches the last lookup, since all outputs of a cell have the same parent header. */
  #cellOf(parent: Uint8Array): KnownCell {
    if (Buffer.compare(parent, this.#parent) === 0) return this.#parentCell;
    this.#parent = parent;
    this.#parentCell = this.#cells.get(readField(parent, 'msg_id') ?? '') ?? NO_CELL;
    return this.#parentCell;
  }

  #notify({ message, ...numbers }: NumberedKernelOutput): void {
    const { kernel, member, notify } = this.#deps;
    notify({ t: 'output', kernel, member, ...numbers }, jupyterMessageToFrames(message));
  }

  /** Sends the outputs from number `from` on, including those that arrive meanwhile. */
  sendFrom(from: number): Promise<void> {
    this.#from = from;
    this.#catchingUp ??= this.#catchUp();
    return this.#catchingUp;
  }

  async #catchUp(): Promise<void> {
    const { outputs, room } = this.#deps;
    try {
      do {
        await room();
        const from = this.#from;
        const batch = await outputs.read(from);
        // Discard this batch if `sendFrom` has changed the position to send from during the read.
        if (from !== this.#from) continue;
        for (const output of batch) {
          this.#from = output.seq + 1;
          this.#notify(output);
        }
      } while (outputs.has(this.#from));
    } finally {
      this.#catchingUp = undefined;
    }
  }
}
