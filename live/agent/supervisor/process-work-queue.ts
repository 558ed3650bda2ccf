import pLimit from 'p-limit';
import { NbosError } from '../../../core/errors.ts';

/** The error for work whose process has ended. */
export class ProcessEndedError extends NbosError {
  constructor(kernel: string, why: string) {
    super('kernel-died', `the process of kernel ${kernel} has ended: ${why}`);
  }
}

/** A FIFO queue of work that needs exclusive use of one process. */
export class ProcessWorkQueue {
  readonly #users = new Set<(ended: ProcessEndedError) => void>();
  readonly #queue = pLimit(1);
  #ended: ProcessEndedError | undefined;

  /** Queues `work`. Rejects ProcessEndedError as soon as the process ends, even if `work` is pending. */
  use<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#queue(() => {
      if (this.#ended !== undefined) throw this.#ended;
      return work();
    });
    return new Promise<Result>((resolve, reject) => {
      this.#users.add(reject);
      result.then(resolve, reject).finally(() => this.#users.delete(reject));
    });
  }

  end(ended: ProcessEndedError): void {
    this.#ended = ended;
    for (const reject of this.#users) reject(ended);
  }
}
