import { useState } from 'preact/hooks';

const TOLD_MS = 2_000;

interface CopyProps {
  text: string;
  title?: string;
  /** tells several buttons with the same title apart */
  label?: string;
}

/** A button that puts `text` on the clipboard. */
export function CopyButton({ text, title = 'Copy', label }: CopyProps) {
  const [isCopied, setCopied] = useState(false);
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
      setTimeout(() => setCopied(false), TOLD_MS);
    } catch {
      // Browsers offer the clipboard only over HTTPS and on the loopback.
      prompt('This page may not use the clipboard. Copy this:', text);
    }
  };
  return (
    <button type="button" aria-label={label} aria-live="polite" onClick={() => void copy()}>
      {isCopied ? 'Copied' : title}
    </button>
  );
}
