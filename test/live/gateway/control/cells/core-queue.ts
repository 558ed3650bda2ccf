/** A cell that core has bound GPUs for. */
export interface Bound {
  readonly cell: number;
  readonly ticket: number;
  /** user code has ended, its reply has not left */
  replying: boolean;
}

/** Core as the cells of one kernel know it: one has GPUs, the others wait in the order they came. */
export class CoreQueue {
  readonly waiting: number[] = [];
  bound: Bound | undefined;
  #tickets = 0;

  /** The first that waits has GPUs from now on. */
  bind(): Bound | undefined {
    if (this.bound !== undefined || this.waiting.length === 0) return undefined;
    const cell = this.waiting.shift()!;
    this.bound = { cell, ticket: ++this.#tickets, replying: false };
    return this.bound;
  }

  /** The host of the bound one is lost. */
  lose(): Bound | undefined {
    const { bound } = this;
    if (bound === undefined || bound.replying) return undefined;
    this.bound = undefined;
    return bound;
  }

  /** Takes what `step` tells; a ticket that is not known any more changes nothing. */
  take({ kind, ...about }: { kind: string; cell?: number; ticket?: number }): void {
    if (kind === 'cell-cancelled') {
      const at = this.waiting.indexOf(about.cell!);
      if (at !== -1) this.waiting.splice(at, 1);
      return;
    }
    const { bound } = this;
    if (bound?.ticket !== about.ticket) return;
    if (kind === 'execution-released') bound!.replying = true;
    else this.bound = undefined;
    if (kind === 'execution-yielded') this.waiting.unshift(bound!.cell);
  }
}
