import { useEffect, useState } from 'preact/hooks';
import { requestGateway } from './gateway-request.ts';

const EVERY_MS = 1_000;

/** Polls `path` while the component is visible. Returns the latest response and any error text. */
export function usePolled<T>(path: string, isShown = () => true): [T | undefined, string] {
  const [answer, setAnswer] = useState<T>();
  const [trouble, setTrouble] = useState('');
  useEffect(() => {
    let isOver = false;
    const poll = async (): Promise<void> => {
      if (isOver) return;
      if (!document.hidden && isShown())
        setTrouble(
          await requestGateway<T>(path)
            .then((now) => isOver || setAnswer(now))
            .then(
              () => '',
              ({ message }: Error) => message,
            ),
        );
      setTimeout(poll, EVERY_MS);
    };
    void poll();
    return () => (isOver = true);
  }, [path]);
  return [answer, trouble];
}
