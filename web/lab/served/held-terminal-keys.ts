import type { LabTerminalConnection, TerminalMessage } from '../jupyterlab-types.ts';

/**
 * Holds what is typed into terminals while they are disconnected. JupyterLab would send it with the
 * next connection, even if somebody else has typed it after a sign-out.
 */
export class HeldTerminalKeys {
  readonly #onFirstHeld: () => void;
  readonly #guarded = new WeakSet<LabTerminalConnection>();
  #held = new WeakMap<LabTerminalConnection, TerminalMessage[]>();

  /** `onFirstHeld` should find out whether the user is signed out, and then call `drop`. */
  constructor(onFirstHeld: () => void) {
    this.#onFirstHeld = onFirstHeld;
  }

  guard(terminal: LabTerminalConnection): void {
    if (this.#guarded.has(terminal)) return;
    this.#guarded.add(terminal);
    const send = terminal.send.bind(terminal);
    terminal.send = (message) => {
      if (message.type !== 'stdin' || terminal.connectionStatus === 'connected') send(message);
      else if (this.#held.get(terminal)?.push(message) === undefined) {
        this.#held.set(terminal, [message]);
        this.#onFirstHeld();
      }
    };
    terminal.connectionStatusChanged.connect((_, status) => {
      if (status !== 'connected') return;
      for (const message of this.#held.get(terminal) ?? []) send(message);
      this.#held.delete(terminal);
    });
  }

  drop(): void {
    this.#held = new WeakMap();
  }
}
