import { pageConnection } from '../../../page-connection.ts';
import type { DocumentContext } from './document-types.ts';

const HIDDEN_RETRY_MS = 200;
const FAILED_RETRY_MS = 2_000;

/** Calls `merge` after each change of an open file, as soon as the user can see the notebook. */
export class OpenFileWatch {
  readonly #context: DocumentContext;
  readonly #isVisible: () => boolean;
  readonly #merge: () => Promise<void>;
  #unwatch: (() => void) | undefined;
  #isReadable = false;
  #isStale = false;
  #isMerging = false;

  constructor(context: DocumentContext, isVisible: () => boolean, merge: () => Promise<void>) {
    this.#context = context;
    this.#isVisible = isVisible;
    this.#merge = merge;
    context.pathChanged.connect(() => this.restart());
    context.disposed.connect(() => this.#stop());
  }

  /** Call when the page has loaded the file, which may have changed since it was read. */
  restart(): void {
    this.#stop();
    // The value is the file's stamp, which is '' while the file is missing.
    this.#unwatch = pageConnection().watch(`file:${this.#context.path}`, ({ value, error }) => {
      this.#isReadable = value !== '' && error === '';
      void this.#catchUp();
    });
  }

  #stop(): void {
    this.#isReadable = false;
    this.#unwatch?.();
  }

  async #catchUp(): Promise<void> {
    this.#isStale = true;
    if (this.#isMerging) return;
    this.#isMerging = true;
    while (this.#isStale && this.#isReadable) {
      const pauseMs = this.#isVisible() ? await this.#tryToMerge() : HIDDEN_RETRY_MS;
      if (pauseMs > 0) await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
    this.#isMerging = false;
  }

  /** Returns the time until the next attempt. */
  async #tryToMerge(): Promise<number> {
    this.#isStale = false;
    try {
      await this.#merge();
      return 0;
    } catch (error) {
      // A banner reports a lost connection, and the next save any other failure.
      console.warn(error);
      this.#isStale = true;
      return FAILED_RETRY_MS;
    }
  }
}
