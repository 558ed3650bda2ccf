import { signal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import { outputsAsPlainText } from '../live/gateway/server/api/output-text.ts';
import { requestGateway } from './gateway-request.ts';
import { useScrollToEnd } from './scroll-to-end.ts';

const AGAIN_MS = 1_000;
/**
 * The pause between polls of a cell's output is at least this many times the duration of the last
 * request, so that large outputs are fetched less often.
 */
const PAUSES = 10;
const MAX_CHARS = 20_000;
const IMAGES = ['image/png', 'image/jpeg'] as const;
/** ANSI escape sequences for colours and cursor movement. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: ANSI sequences begin with ESC
const ESCAPES = /\u001b\[[0-9;]*[A-Za-z]/g;

/** A cell's output so far, polled from the gateway while the cell runs. */
export function CellOutputView({ path, isOpen }: { path: string; isOpen: boolean }) {
  const outputs = useMemo(() => signal<readonly unknown[] | undefined>(undefined), [path]);
  useEffect(() => {
    const end = new AbortController();
    void watch(path, isOpen, end.signal, (now) => {
      outputs.value = now;
    });
    return () => end.abort();
  }, [path, isOpen]);
  const now = outputs.value;
  const box = useScrollToEnd<HTMLDivElement>(now);
  if (now === undefined) return null;
  const text = outputsAsPlainText(now).replace(ESCAPES, '');
  const images = now.flatMap(imageOf);
  if (text === '' && images.length === 0)
    return <p class="help">{isOpen ? 'No output yet.' : 'No output.'}</p>;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must scroll the output
    <div ref={box} class="output" tabIndex={0} role="log" aria-label="Output">
      {text.length > MAX_CHARS && <p class="help">Earlier output is not shown.</p>}
      {text !== '' && <pre>{text.slice(-MAX_CHARS)}</pre>}
      {images.map((source) => (
        <img key={source} src={source} alt="Figure from the cell" />
      ))}
    </div>
  );
}

async function watch(
  path: string,
  isOpen: boolean,
  end: AbortSignal,
  show: (outputs: readonly unknown[] | undefined) => void,
): Promise<void> {
  while (!end.aborted) {
    const asked = performance.now();
    const answer = await requestGateway<{ outputs: readonly unknown[] }>(path).catch(
      () => undefined,
    );
    if (end.aborted) return;
    if (answer === undefined && !isOpen) return show(undefined);
    if (answer !== undefined) show(answer.outputs);
    if (!isOpen) return;
    const pause = Math.max(AGAIN_MS, PAUSES * (performance.now() - asked));
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

function imageOf(output: unknown): string[] {
  const { data } = Object(output) as { data?: Record<string, unknown> };
  const type = IMAGES.find((each) => typeof data?.[each] === 'string');
  return type === undefined ? [] : [`data:${type};base64,${String(data![type]).trim()}`];
}
