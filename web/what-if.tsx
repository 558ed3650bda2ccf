import { signal } from '@preact/signals';
import { OPTIONS } from '../core/config/options.ts';
import { POLICIES } from '../core/policies/index.ts';
import type { WhatIfAnswer } from './model/chart.ts';
import { answer, chart, view, wanted } from './model/model.ts';

/**
 * The options that the what-if form offers. Each has a label, and the factor that converts the
 * form's unit (such as minutes) to the option's unit (ms).
 */
const CHANGEABLE = {
  bufferHosts: ['spare hosts', 1],
  replicas: ['replicas per kernel', 1],
  gpusPerHost: ['GPUs per host', 1],
  prewarmPerHost: ['prewarmed processes per host', 1],
  scaleInHoldMs: ['minutes until an idle host is released', 60_000],
  reclaimAfterMs: ['minutes until culling stops an idle kernel', 60_000],
  hostStartMeanMs: ['seconds for a host to boot', 1_000],
} as const;
type Changeable = keyof typeof CHANGEABLE;

/** The policy selected in the what-if form; '' keeps the current policy. */
const policy = signal('');
const hosts = signal('');
const option = signal<Changeable | ''>('');
const value = signal('');

function start(event: Event): void {
  event.preventDefault();
  const now = view.value;
  wanted.value = {
    policy: policy.value || (now?.policy ?? 'notebookos'),
    hosts: Number(hosts.value),
    options:
      option.value === ''
        ? {}
        : { [option.value]: Number(value.value) * CHANGEABLE[option.value][1] },
  };
}

/** Form that simulates the chart's work on a changed cluster. Results appear as dashed lines. */
export function WhatIfForm() {
  const isTrying = wanted.value !== undefined && answer.value === undefined;
  return (
    <form class="what-if" onSubmit={start}>
      <b>What if</b>
      <label>
        the policy were{' '}
        <select onChange={({ currentTarget }) => (policy.value = currentTarget.value)}>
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
      {wanted.value !== undefined && (
        <button type="button" onClick={() => (wanted.value = undefined)}>
          Clear
        </button>
      )}
      {answer.value !== undefined && <Answer {...answer.value} />}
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

/**
 * Shows the GPU-hours, cell count and mean delay of the what-if scenario, next to those of the
 * simulated unchanged cluster and those that were really recorded.
 */
function Answer({ wanted: tried, trouble, unchanged, ...found }: WhatIfAnswer) {
  if (trouble !== '') return <p class="trouble">{trouble}</p>;
  const real = chart.value?.totals;
  const cluster = `${tried.policy} on at most ${tried.hosts} host${tried.hosts === 1 ? '' : 's'}`;
  return (
    <p role="status">
      Simulated with {cluster} (dashed): <b>{figuresText(found)}</b>.{' '}
      {typeof unchanged === 'string'
        ? `The unchanged cluster cannot be simulated for comparison. ${unchanged}`
        : `Simulated without changes: ${figuresText(unchanged)}.`}{' '}
      {real !== undefined && <span class="help">Recorded: {figuresText(real)}.</span>}
    </p>
  );
}

type Figures = Pick<WhatIfAnswer, 'provisionedGpuHours' | 'cells' | 'delay'>;

function figuresText({ provisionedGpuHours, cells, delay }: Figures): string {
  const hours = `${short(provisionedGpuHours)} GPU-hours`;
  if (cells === 0) return `${hours}, no cells answered`;
  const answered = `${short(cells)} cell${cells === 1 ? '' : 's'} answered`;
  return `${hours}, ${answered}, a mean delay of ${short(delay)} s`;
}

function short(value = 0): string {
  return value.toLocaleString([], { maximumFractionDigits: value < 10 ? 1 : 0 });
}
