import { useEffect, useState } from 'preact/hooks';
import { pageConnection, REACH_TEXTS, type Watched } from './page-connection.ts';

/** Watches a value of the gateway, unless `name` is undefined. Returns it, and any error text. */
export function useWatched<Value>(name: string | undefined): [Value | undefined, string] {
  const [{ value, error }, setWatched] = useState<Watched<Value>>({ error: '' });
  useEffect(() => {
    if (name === undefined) return undefined;
    // The value of the name before stays until the new one has arrived.
    return pageConnection().watch<Value>(name, setWatched);
  }, [name]);
  if (name === undefined) return [undefined, ''];
  return [value, REACH_TEXTS[pageConnection().reach.value] || error];
}
