import { useState } from 'preact/hooks';
import type { MonthlyUsage } from '../../live/protocol/api/admin-types.ts';
import { usageCsv } from '../../live/protocol/api/sign-in-links-and-csv.ts';
import { useWatched } from '../use-watched.ts';
import { DownloadCsvButton } from './download-csv-button.tsx';

/** GPU-hours by user and month, as `nbos usage` prints them. */
export function UsagePage() {
  const [dates, setDates] = useState({ from: '', to: '' });
  const query = new URLSearchParams(Object.entries(dates).filter(([, date]) => date !== ''));
  const [rows = [], trouble] = useWatched<MonthlyUsage[]>(`usage:${query}`);
  const total = rows.reduce((sum, { gpuHours }) => sum + gpuHours, 0);
  const hasRows = trouble === '' && rows.length > 0;
  return (
    <section class="usage" aria-labelledby="usage">
      <div class="title">
        <h2 id="usage">
          Usage <span class="help">by month, in UTC</span>
        </h2>
        {(['from', 'to'] as const).map((end) => (
          <label key={end}>
            {end}{' '}
            <input
              type="date"
              onChange={({ currentTarget }) => setDates({ ...dates, [end]: currentTarget.value })}
            />
          </label>
        ))}
        {trouble === '' && <DownloadCsvButton name="usage.csv" text={usageCsv(rows)} />}
      </div>
      {!hasRows && <p class="empty">{trouble || 'No GPUs were used in this time.'}</p>}
      {hasRows && (
        <table>
          <thead>
            <tr>
              <th>Month</th>
              <th>User</th>
              <th class="figure">GPU-hours</th>
            </tr>
          </thead>
          <tbody>
            {[...rows, { month: 'Total', user: '', gpuHours: total }].map(
              ({ month, user, gpuHours }) => (
                <tr key={`${month} ${user}`}>
                  <td>{month}</td>
                  <td>{user}</td>
                  <td class="figure">{gpuHours.toFixed(2)}</td>
                </tr>
              ),
            )}
          </tbody>
        </table>
      )}
    </section>
  );
}
