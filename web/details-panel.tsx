import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { selectedNotebookId } from './model/signals.ts';
import { toggleNotebookSelection } from './state-badge.tsx';

/** The frame of the selected notebook's or job's details. Escape closes it. */
export function DetailsPanel({ title, children }: { title: string; children: ComponentChildren }) {
  const section = useFocus();
  const close = (): void => toggleNotebookSelection(selectedNotebookId.value);
  return (
    <section
      ref={section}
      class="notebook"
      aria-labelledby="notebook"
      tabIndex={-1}
      onKeyDown={({ key }) => key === 'Escape' && close()}
    >
      <div class="title">
        <h2 id="notebook">{title}</h2>
        <button type="button" class="plain close" aria-label="Close" onClick={close}>
          ×
        </button>
      </div>
      {children}
    </section>
  );
}

/** Brings the panel into view and focuses it when it opens. Restores the focus when it closes. */
function useFocus() {
  const section = useRef<HTMLElement>(null);
  useEffect(() => {
    const { current } = section;
    const before = document.activeElement as HTMLElement | null;
    current?.focus({ preventScroll: true });
    current?.querySelector('.title')?.scrollIntoView({ block: 'nearest' });
    return () => {
      const { activeElement: now, body } = document;
      // Leave the focus alone if the user has moved it, as by selecting another notebook.
      if (now === body || current?.contains(now)) before?.focus({ preventScroll: true });
    };
  }, []);
  return section;
}
