import { effect, signal } from '@preact/signals';
import { OPTIONS } from '../core/config/options.ts';
import { pluralize } from '../core/number-text.ts';
import { POLICIES } from '../core/policies/index.ts';
import { workRemarks } from '../sim/record/completed-work.ts';
import type { RunSummary } from '../sim/record/summary.ts';
import type { WhatIfAnswer } from './model/chart-types.ts';
import { isFinishedRun, shownDashboardView, whatIfAnswer, whatIfQuery } from './model/signals.ts';
import {
  CHANGEABLE,
  type Changeable,
  whatIfFieldsOf,
  whatIfQueryOf,
} from './model/what-if-fields.ts';

/** The policy selected in the what-if form; '' keeps the current policy. */
const policy = signal('');
const hosts = signal('');
const option = signal<Changeable | ''>('');
const value = signal('');

effect(() => {
  if (whatIfQuery.value === '') return;
  const fields = whatIfFieldsOf(whatIfQuery.value);
  policy.value = Object.hasOwn(POLICIES, fields.policy) ? fields.policy : '';
  hosts.value = fields.hosts;
  option.value = fields.option;
  value.value = fields.value;
});

function start(event: Event): void {
  event.preventDefault();
  // Clear it first, so that the same scenario is simulated again for a newer period.
  whatIfQuery.value = '';
  whatIfQuery.value = whatIfQueryOf({
    policy: policy.value || (shownDashboardView.value?.policy ?? 'notebookos'),
    hosts: hosts.value,
    option: option.value,
    value: value.value,
  });
}

/** Form that simulates the chart's work on a changed cluster. Results appear as dashed lines. */
export function WhatIfForm() {
  const isTrying = whatIfQuery.value !== '' && whatIfAnswer.value === undefined;
  return (
    <form class="what-if" onSubmit={start}>
      <b>What if</b>
      <label>
        the policy were{' '}
        <select
          value={policy.value}
          onChange={({ currentTarget }) => (policy.value = currentTarget.value)}
        >
          <option value="">unchanged</option>
          {Object.values(POLICIES).map(({ name, summary }) => (
            <option key={name} value={name} title={summary}>
              {name}
            </option>
          ))}
        </select>
      </label>
      <label>
        on{' '}
        <input
          type="number"
          min="1"
          max="10000"
          placeholder="current"
          value={hosts.value}
          onInput={({ currentTarget }) => (hosts.value = currentTarget.value)}
        />{' '}
        hosts
      </label>
      <OptionFields />
      <button type="submit" disabled={isTrying}>
        {isTrying ? 'Simulating …' : 'Simulate'}
      </button>
      {whatIfQuery.value !== '' && (
        <button type="button" onClick={() => (whatIfQuery.value = '')}>
          Clear
        </button>
      )}
      {whatIfAnswer.value !== undefined && <Answer {...whatIfAnswer.value} />}
    </form>
  );
}

/** Fields for one additional option and its value. */
function OptionFields() {
  const name = option.value;
  const choose = (next: Changeable | ''): void => {
    option.value = next;
    value.value =
      next === '' ? '' : String(Math.round(OPTIONS[next].default / CHANGEABLE[next][1]));
  };
  return (
    <span>
      with{' '}
      {name !== '' && (
        <input
          type="number"
          aria-label={CHANGEABLE[name][0]}
          min={Math.max(0, Math.ceil(OPTIONS[name].min / CHANGEABLE[name][1]))}
          max={Math.floor(OPTIONS[name].max / CHANGEABLE[name][1])}
          required
          value={value.value}
          onInput={({ currentTarget }) => (value.value = currentTarget.value)}
        />
      )}{' '}
      <select
        aria-label="Another change"
        value={name}
        onChange={({ currentTarget }) => choose(currentTarget.value as Changeable | '')}
      >
        <option value="">no other change</option>
        {Object.entries(CHANGEABLE).map(([each, [words]]) => (
          <option key={each} value={each}>
            {words}
          </option>
        ))}
      </select>
    </span>
  );
}

/** The columns of summary.csv that an answer shows, with the factor to the unit of their label. */
const FIGURES = [
  ['minutes lost per user and day', 'daily_lost_minutes', 1],
  ['out-of-memory errors', 'oom_errors', 1],
  ['GPU-hours', 'provisioned_gpu_hours', 1],
  ['cells completed', 'completed', 1],
  ['mean delay, s', 'delay_mean_ms', 0.001],
] as const;

/** Shows the scenario's figures beside those of the unchanged cluster and of the real run. */
function Answer(found: WhatIfAnswer) {
  if (found.kind === 'refused') return <p class="trouble">{found.trouble}</p>;
  const { changed, unchanged, recorded } = found;
  const columns: [string, RunSummary][] = [['what if', changed.summary]];
  if (typeof unchanged !== 'string') columns.push(['simulated without changes', unchanged.summary]);
  if (recorded !== undefined) columns.push(['recorded', recorded]);
  const work = isFinishedRun.value ? 'the whole run' : 'the cells that have ended in this period';
  const remarks = [
    ...changed.warnings,
    ...workRemarks(changed.summary).map(({ text }) => `${changed.policy} ${text}`),
  ];
  if (typeof unchanged === 'string')
    remarks.push(`The unchanged cluster cannot be simulated for comparison. ${unchanged}`);
  const cluster = `${changed.policy} on at most ${pluralize(changed.hosts, 'host')}`;
  return (
    <div role="status" class="answer">
      <p>
        Simulated with {cluster} (dashed), for {work}. The figures also count work that ends after
        the chart.
      </p>
      <table>
        <thead>
          <tr>
            <td />
            {columns.map(([name]) => (
              <th key={name} scope="col">
                {name}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {FIGURES.map(([label, column, factor]) => (
            <tr key={column}>
              <th scope="row">{label}</th>
              {columns.map(([name, summary]) => (
                <td key={name}>{short(summary[column], factor)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {remarks.map((remark) => (
        <p key={remark} class="help">
          Note: {remark}
        </p>
      ))}
    </div>
  );
}

function short(value: RunSummary[string] | undefined, factor: number): string {
  if (typeof value !== 'number') return '–';
  const shown = value * factor;
  return shown.toLocaleString([], { maximumFractionDigits: shown < 100 ? 1 : 0 });
}
