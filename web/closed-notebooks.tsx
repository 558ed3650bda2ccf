import { useState } from 'preact/hooks';
import type { ClosedNotebook } from '../live/protocol/api/admin-types.ts';
import { formatUtcDay } from '../live/protocol/log/entries.ts';
import { requestGateway } from './gateway-request.ts';
import { NotebookLink } from './notebook-link.tsx';
import { useWatched } from './use-watched.ts';

/** The user's closed notebooks whose variables take disk space. Shows nothing if there are none. */
export function ClosedNotebooks() {
  const [all = []] = useWatched<ClosedNotebook[]>('closed');
  const [trouble, setTrouble] = useState('');
  const remove = ({ id, path }: ClosedNotebook): void => {
    if (!confirm(`Delete the variables and undo history of ${path}? Its file stays.`)) return;
    setTrouble('');
    requestGateway(`nbos/closed/${id}`, 'DELETE').catch(({ message }: Error) =>
      setTrouble(message),
    );
  };
  if (all.length === 0) return null;
  return (
    <section aria-label="Closed notebooks">
      <h2>Closed notebooks</h2>
      {all.map((each) => (
        <article key={each.id}>
          <NotebookLink path={each.path} />:{' '}
          <b>{each.mb < 1 ? 'under 1' : Number(each.mb.toFixed(1))} MB</b>{' '}
          <button type="button" onClick={() => remove(each)}>
            Delete variables
          </button>
          <small>Kept until {formatUtcDay(Date.parse(each.until))}.</small>
        </article>
      ))}
      {trouble && <p role="alert">{trouble}</p>}
    </section>
  );
}
