import type { Delta } from '../../../protocol/log/entries.ts';
import {
  diskOrMemoryPins,
  unsavedForShortageText,
} from '../../../protocol/log/state-loss-texts.ts';

/** Warns the user, once for each cause, that variables are not being saved. */
export class UnsavedVariableWarnings {
  #toldError = '';
  #toldVariables = new Set<string>();

  /** The note under a cell with these changes, or ''. Without changes, `error` says why. */
  after(delta: Delta | null, error: string): string {
    if (delta !== null) {
      this.#toldError = '';
      return this.#aboutShortage(delta);
    }
    if (error === this.#toldError) return '';
    this.#toldError = error;
    return `the variables of this kernel are not being saved (${error}). They exist in this process only. Write your results to files, and ask the administrator to run \`nbos doctor\`.`;
  }

  #aboutShortage(delta: Delta): string {
    const variables = diskOrMemoryPins(delta).map(({ variable }) => variable);
    const isNews = variables.some((name) => !this.#toldVariables.has(name));
    this.#toldVariables = new Set(variables);
    if (!isNews) return '';
    return `${unsavedForShortageText(delta)}. Your cells go on, but a crash or a shutdown can lose what is not saved. Saving resumes when there is room.`;
  }
}
