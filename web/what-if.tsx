import { signal } from '@preact/signals';
import type { Option } from '../core/config/option.ts';
import { OPTIONS, type OptionName } from '../core/config/options.ts';
import { POLICIES } from '../core/policies/index.ts';
import type { WhatIfAnswer } from './model/chart.ts';
import { answer, chart, view, wanted } from './model/model.ts';

/** Options that one word or number can say, and that the cluster's other fields do not. */
const CHANGEABLE = (Object.keys(OPTIONS) as OptionName[]).filter(
  (name) => name !== 'hosts' && 'type' in OPTIONS[name] && isPlain(OPTIONS[name]),
);

function isPlain({ type }: Option): boolean {
  return type === 'integer' || type === 'number' || type === 'boolean' || type === 'choice';
}

/** What the form holds; '' for as it is. */
const policy = signal('');
const hosts = signal('');
const option = signal<OptionName | ''>('');
const value = signal('');

function start(event: Event): void {
  event.preventDefault();
  const now = view.value;
  wanted.value = {
    policy: policy.value || (now?.policy ?? 'notebookos'),
    hosts: Number(hosts.value) || (now?.totals.hosts ?? 1),
    options: option.value === '' ? {} : { [option.value]: read(option.value, value.value) },
  };
}

/** Tries the work of the chart on another cluster; the chart shows what becomes of it, dashed. */
export function WhatIfForm() {
  const isTrying = wanted.value !== undefined && answer.value === undefined;
  return (
    <form class="what-if" onSubmit={start}>
      <b>What if</b>
      <label>
        the policy were{' '}
        <select onChange={({ currentTarget }) => (policy.value = currentTarget.value)}>
          <option value="">as it is</option>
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
          placeholder={`${view.value?.totals.hosts ?? ''}`}
          value={hosts.value}
          onInput={({ currentTarget }) => (hosts.value = currentTarget.value)}
        />{' '}
        hosts
      </label>
      <OptionFields />
      <button type="submit" disabled={isTrying}>
        {isTrying ? 'Trying …' : 'Try'}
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

/** Any one option besides, with its value. */
function OptionFields() {
  const choose = (name: OptionName | ''): void => {
    option.value = name;
    value.value = name === '' ? '' : String(OPTIONS[name].default);
  };
  return (
    <>
      <label>
        with{' '}
        <select onChange={({ currentTarget }) => choose(currentTarget.value as OptionName | '')}>
          <option value="">no other option</option>
          {CHANGEABLE.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      {option.value !== '' && (
        <ValueField
          option={OPTIONS[option.value]}
          value={value.value}
          onChange={(next) => (value.value = next)}
        />
      )}
    </>
  );
}

interface ValueFieldProps {
  readonly option: Option;
  readonly value: string;
  readonly onChange: (value: string) => void;
}

function ValueField({ option, value, onChange }: ValueFieldProps) {
  const { type, meaning, unit } = option;
  const words = type === 'choice' ? option.choices : ['true', 'false'];
  return (
    <span title={meaning}>
      ={' '}
      {type === 'integer' || type === 'number' ? (
        <input
          type="number"
          aria-label={meaning}
          min={option.min}
          max={option.max}
          required
          step={type === 'integer' ? 1 : 'any'}
          value={value}
          onInput={({ currentTarget }) => onChange(currentTarget.value)}
        />
      ) : (
        <select
          aria-label={meaning}
          value={value}
          onChange={({ currentTarget }) => onChange(currentTarget.value)}
        >
          {words.map((word) => (
            <option key={word}>{word}</option>
          ))}
        </select>
      )}{' '}
      {unit}
    </span>
  );
}

function read(name: OptionName, text: string): unknown {
  const { type } = OPTIONS[name] as Option;
  if (type === 'boolean') return text === 'true';
  return type === 'choice' ? text : Number(text);
}

/** Compares two simulations with each other; the recorded figures stand apart. */
function Answer({ wanted: tried, trouble, unchanged, ...found }: WhatIfAnswer) {
  if (trouble !== '') return <p class="trouble">{trouble}</p>;
  const real = chart.value?.totals;
  const cluster = `${tried.policy} on at most ${tried.hosts} host${tried.hosts === 1 ? '' : 's'}`;
  return (
    <p role="status">
      Simulated anew with {cluster} (dashed): <b>{figuresText(found)}</b>.{' '}
      {typeof unchanged === 'string'
        ? `The unchanged cluster cannot be simulated for comparison. ${unchanged}`
        : `Compare with the unchanged cluster, simulated too: ${figuresText(unchanged)}.`}{' '}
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
