import { signal, useSignal } from '@preact/signals';
import type {
  OversizeHandling,
  SyntheticTraceRequest,
  TraceCheck,
} from '../../live/protocol/api/workload-types.ts';
import { askForConfirmation } from '../dialog.tsx';
import { parseTypedColumns, traceNameFromFileName, workloadNameOf } from './derive-names.ts';
import {
  refreshTraceList,
  requestSyntheticTrace,
  requestTraceCheck,
  requestWorkloadStart,
  traceCheckResult,
  traceList,
  uploadTrace,
  workloadList,
} from './requests.ts';
import { SpeedSlider } from './speed-slider.tsx';

const wanted = signal({ trace: '', name: '', speed: 60, oversize: 'clip' as OversizeHandling });
/** 0 while the field is empty */
const modelGb = signal(0);
const LESSON: SyntheticTraceRequest = {
  sessions: 6,
  hours: 24,
  pauses: 1,
  profile: 'class-lesson',
};
const madeUp = signal(LESSON);

const PRESETS = {
  'A class on one lesson': LESSON,
  'A few users, three hours': { sessions: 10, hours: 3, pauses: 1 },
  'A few users, short pauses': { sessions: 10, hours: 3, pauses: 0.2 },
  'A working day': { sessions: 48, hours: 17.5, pauses: 1 },
} as const;

const FIELDS = [
  ['sessions', 'notebooks', { min: 1, max: 10_000, step: 1 }],
  ['hours', 'hours', { min: 1, max: 719, step: 'any' }],
  ['pauses', 'pauses between cells (1 = typical)', { min: 0, max: 1_000, step: 'any' }],
] as const;

/** True once the user has typed a name, which choosing a trace must not overwrite. */
let isNamed = false;
/** True while the request to start is under way, so that a double click starts one workload. */
let isStarting = false;

/** Selects a trace, and suggests an unused workload name unless the user has typed one. */
function choose(trace: string): void {
  if (isNamed) {
    wanted.value = { ...wanted.value, trace };
    return;
  }
  const taken = new Set(workloadList.value.map(({ name }) => name));
  wanted.value = { ...wanted.value, trace, name: workloadNameOf(trace, taken) };
}

/** The form that starts a workload. */
export function StartWorkloadForm() {
  const { trace, name, speed, oversize } = wanted.value;
  const isUsable = typeof traceCheckResult.value !== 'string' && traceCheckResult.value.usable;
  const begin = async (event: Event): Promise<void> => {
    event.preventDefault();
    const form = event.currentTarget as HTMLElement;
    const size = modelGb.value > 0 ? { modelGb: modelGb.value } : {};
    if (isStarting || wanted.value.trace === '') return;
    isStarting = true;
    const hasStarted = await requestWorkloadStart({ ...wanted.value, ...size });
    isStarting = false;
    if (!hasStarted) return;
    isNamed = false;
    wanted.value = { ...wanted.value, trace: '', name: '' };
    form.closest('details')!.open = false;
  };
  return (
    <details class="start" onToggle={() => void refreshTraceList()}>
      <summary>Replay a trace</summary>
      <form onSubmit={(event) => void begin(event)}>
        <Chosen />
        <MadeUp />
        {traceCheckResult.value !== '' && <Checked />}
        <label>
          Name
          <input
            value={name}
            required
            pattern="[A-Za-z0-9][A-Za-z0-9_.\-]{0,63}"
            title="letters, digits, dots and dashes, at most 64"
            onInput={({ currentTarget }) => {
              isNamed = currentTarget.value !== '';
              wanted.value = { ...wanted.value, name: currentTarget.value };
            }}
          />
        </label>
        <label>
          Cells that need more GPUs than a host has
          <select
            value={oversize}
            onChange={({ currentTarget }) => {
              const { value } = currentTarget;
              wanted.value = { ...wanted.value, oversize: value as OversizeHandling };
            }}
          >
            <option value="clip">take a whole host</option>
            <option value="drop">are skipped</option>
            <option value="error">cause an error</option>
          </select>
        </label>
        <label>
          Model size in GB
          <input
            type="number"
            min={0}
            step="any"
            class="wide"
            placeholder="as in the trace"
            onInput={({ currentTarget }) => {
              modelGb.value = currentTarget.valueAsNumber || 0;
            }}
          />
        </label>
        <SpeedSlider
          speed={speed}
          set={(value) => {
            wanted.value = { ...wanted.value, speed: value };
          }}
        />
        <button type="submit" disabled={trace === '' || !isUsable}>
          Start
        </button>
      </form>
    </details>
  );
}

/** Selects one of the gateway's traces, or uploads a file. */
function Chosen() {
  /** an upload that was refused, perhaps because it is a table whose columns must be named */
  const refused = useSignal<File | undefined>(undefined);
  const columns = useSignal('');
  const send = async (file: File, named: string): Promise<void> => {
    // Deselect the previous trace: the validation result shown next is for the upload.
    choose('');
    const name = await uploadTrace(file, named);
    refused.value = name === undefined ? file : undefined;
    if (name !== undefined) choose(name);
  };
  const sendUnlessKnown = (file: File): void => {
    const name = traceNameFromFileName(file.name);
    const run = (): Promise<void> => send(file, '');
    if (!traceList.value.some((each) => each.name === name)) void run();
    else
      askForConfirmation({
        title: `Replace the trace ${name}?`,
        warning: `A trace named ${name} exists already. To keep both, cancel and rename your file.`,
        action: 'Replace',
        run,
      });
  };
  const sendAgain = (event: Event): void => {
    event.preventDefault();
    void send(refused.value!, parseTypedColumns(columns.value));
  };
  return (
    <>
      <label>
        Trace
        <select
          value={wanted.value.trace}
          onChange={({ currentTarget }) => {
            choose(currentTarget.value);
            if (currentTarget.value !== '') void requestTraceCheck(currentTarget.value);
          }}
        >
          <option value="">choose one</option>
          {traceList.value.map((each) => (
            <option key={each.name} value={each.name}>
              {each.name}
            </option>
          ))}
        </select>
      </label>
      <label>
        or upload one
        <input
          type="file"
          onChange={({ currentTarget }) => {
            const [file] = currentTarget.files ?? [];
            if (file !== undefined) sendUnlessKnown(file);
            // Choosing the same file again must count as a change.
            currentTarget.value = '';
          }}
        />
      </label>
      {refused.value !== undefined && (
        <fieldset>
          <legend>If it is a table of jobs, name its columns</legend>
          <input
            class="columns"
            aria-label="Columns"
            placeholder="submit=submit_time,duration=runtime:s,gpus=gpu_num"
            value={columns.value}
            onInput={({ currentTarget }) => (columns.value = currentTarget.value)}
            onKeyDown={(event) => event.key === 'Enter' && sendAgain(event)}
          />
          <button type="button" onClick={sendAgain}>
            Upload again
          </button>
        </fieldset>
      )}
    </>
  );
}

/**
 * Form fields that generate a synthetic trace from a notebook count, a length and a pause factor.
 */
function MadeUp() {
  const make = async (fields: HTMLElement): Promise<void> => {
    if (![...fields.querySelectorAll('input')].every((each) => each.reportValidity())) return;
    const { sessions, hours, pauses, profile = 'synthetic' } = madeUp.value;
    const name = `${profile}-${sessions}-${hours}-${pauses}`;
    if (await requestSyntheticTrace(name, madeUp.value)) choose(name);
  };
  return (
    <fieldset>
      <legend>or generate one</legend>
      <select
        aria-label="Synthetic trace preset"
        onChange={({ currentTarget }) => {
          const { value } = currentTarget;
          madeUp.value = { ...PRESETS[value as keyof typeof PRESETS] };
        }}
      >
        {Object.keys(PRESETS).map((preset) => (
          <option key={preset}>{preset}</option>
        ))}
      </select>
      {FIELDS.filter(([field]) => field !== 'hours' || !madeUp.value.profile).map(
        ([field, label, bounds]) => (
          <label key={field}>
            <input
              type="number"
              {...bounds}
              required
              value={madeUp.value[field]}
              onInput={({ currentTarget }) => {
                madeUp.value = {
                  ...madeUp.value,
                  [field]: currentTarget.valueAsNumber || bounds.min,
                };
              }}
            />{' '}
            {label}
          </label>
        ),
      )}
      <button
        type="button"
        onClick={({ currentTarget }) => void make(currentTarget.parentElement!)}
      >
        Generate
      </button>
    </fieldset>
  );
}

/** The result of `nbos trace check`. */
function Checked() {
  const { value } = traceCheckResult;
  if (typeof value === 'string') return <p class="help">{value}</p>;
  return (
    <div class="check" role="status">
      <p class={value.usable ? 'good' : 'trouble'}>{sizeOf(value)}</p>
      <ul class="help">
        {value.findings.map(({ severity, message, hint, first, count }) => (
          <li key={message + first}>
            {severity}: {message}
            {placeText(message, first, count)}
            {hint && `. ${hint}`}
          </li>
        ))}
      </ul>
    </div>
  );
}

/** Where a finding occurs first, unless its message says that already. */
function placeText(message: string, first: string, count: number): string {
  if (first === '' || message.includes(first)) return '';
  return count > 1 ? ` (${count} times, first at ${first})` : ` (at ${first})`;
}

function sizeOf({ usable, sessions, cells, hours }: TraceCheck): string {
  if (!usable) return 'This trace cannot be replayed.';
  const count = (value: number): string => value.toLocaleString('en-US');
  return `${count(sessions)} notebooks run ${count(cells)} cells in ${count(Math.round(hours * 10) / 10)} h.`;
}
