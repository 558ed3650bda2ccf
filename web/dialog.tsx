import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';

interface DialogProps {
  title: string;
  /** the label of the button that submits the dialog */
  action: string;
  isDisabled?: boolean;
  /** The dialog closes when this resolves, unless with 'stay'. It shows the message of a rejection. */
  onSubmit: (form: FormData) => Promise<unknown>;
  onClose: () => void;
  children: ComponentChildren;
}

/** A modal form. The focus starts in its first field or on Cancel, and returns when it closes. */
export function Dialog({ title, action, isDisabled, onSubmit, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const isBusy = useRef(false);
  const [state, setState] = useState({ isBusy: false, trouble: '' });
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    if (isBusy.current) return;
    const form = new FormData(event.currentTarget as HTMLFormElement);
    isBusy.current = true;
    setState({ isBusy: true, trouble: '' });
    let trouble = '';
    try {
      if ((await onSubmit(form)) !== 'stay') dialog.current?.close();
    } catch (error) {
      trouble = (error as Error).message;
    }
    isBusy.current = false;
    setState({ isBusy: false, trouble });
  };
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={onClose}>
      <form onSubmit={(event) => void submit(event)}>
        <h2 id={id}>{title}</h2>
        {children}
        <p role="alert" class={state.trouble === '' ? 'hidden' : 'refusal'}>
          {state.trouble}
        </p>
        <div class="actions">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button type="submit" class="main" disabled={isDisabled} aria-busy={state.isBusy}>
            {action}
          </button>
        </div>
      </form>
    </dialog>
  );
}

interface Confirmation {
  readonly title: string;
  /** what will happen, and what will be lost */
  readonly warning: string;
  readonly action: string;
  readonly run: () => Promise<unknown>;
}

const pending = signal<Confirmation | undefined>(undefined);

/** Asks before something that cannot be taken back. */
export function askForConfirmation(confirmation: Confirmation): void {
  pending.value = confirmation;
}

/** Shows the question of `askForConfirmation`. */
export function ConfirmationDialog() {
  if (pending.value === undefined) return null;
  const { title, warning, action, run } = pending.value;
  return (
    <Dialog
      title={title}
      action={action}
      onSubmit={run}
      onClose={() => (pending.value = undefined)}
    >
      <p>{warning}</p>
    </Dialog>
  );
}
