import { useSignalEffect } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import UPlot from 'uplot';
import { CopyButton } from './copy-button.tsx';
import {
  type ChartData,
  defaultChartSpanMs,
  GPU_MEMORY_CHART_LAYERS,
  type GpuMemoryChartLayer,
} from './model/chart-types.ts';
import {
  chartData,
  chartSpanMs,
  isFinishedRun,
  selectedMoment,
  shownDashboardView,
  viewedRun,
  whatIfAnswer,
} from './model/signals.ts';
import { CHART_RANGES, sharedPageUrl } from './routing.ts';
import { dateTimeText, isCalendarTime, timeZoneText } from './time-format.ts';
import { WhatIfForm } from './what-if.tsx';

const HEIGHT = 220;
/** Minimum distance between labels on the time axis, in px. */
const WIDEST_MOMENT = 90;

/** The time slider, which stays at the top of the window while the page scrolls. */
export function TimeSlider() {
  const at = selectedMoment.value;
  const now = chartData.value;
  if (at === undefined && now === undefined) return null;
  return (
    <div class={at === undefined || isFinishedRun.value ? 'timebar' : 'timebar past'}>
      <span role="status">
        {at === undefined && (isFinishedRun.value ? 'Viewing the end of this run' : 'Live')}
        {at !== undefined && (isFinishedRun.value ? 'Viewing this run at ' : 'Viewing the past: ')}
        {at !== undefined && <b>{dateTimeText(at)}</b>}
      </span>
      {now !== undefined && <Slider {...now} />}
      <button type="button" disabled={at === undefined} onClick={() => go(undefined)}>
        {isFinishedRun.value ? 'Go to end' : 'Back to now'}
      </button>
      <CopyButton text={sharedPageUrl.value} title="Copy link" />
    </div>
  );
}

function go(to: number | undefined): void {
  selectedMoment.value = to && Math.round(to);
}

/** The usage chart. Clicking it shows the page at that past moment. */
export function UsageChart({ hasWhatIf }: { hasWhatIf: boolean }) {
  const now = chartData.value;
  const endMs = 1000 * (now?.times.at(-1) ?? 0);
  // The answer to a what-if counts whole GPUs.
  const showsMemory = now?.memory !== undefined && whatIfAnswer.value === undefined;
  return (
    <section class="wide time">
      <h2>{showsMemory ? 'GPU memory over time' : 'Usage over time'}</h2>
      <p class="help">
        Click the chart or move the slider at the top to see the dashboard at an earlier time.
        {isCalendarTime(endMs) && ` Times are in ${timeZoneText(endMs)}.`}
      </p>
      <fieldset class="spans">
        <legend class="hidden">Time range</legend>
        {CHART_RANGES.map(({ ms, title: name }) => (
          <label key={name}>
            <input
              type="radio"
              name="span"
              checked={(chartSpanMs.value ?? defaultChartSpanMs(isFinishedRun.value)) === ms}
              onChange={() => {
                chartSpanMs.value = ms;
              }}
            />
            {name}
          </label>
        ))}
        {now?.isLoading && <span class="help">loading history …</span>}
      </fieldset>
      {showsMemory ? (
        <Lines key="memory" lines={MEMORY_LINES} unit="GB" />
      ) : (
        <Lines key="gpus" lines={GPU_LINES} unit="GPUs" />
      )}
      {now !== undefined && !showsMemory && <Hours {...now} />}
      {hasWhatIf && <WhatIfForm />}
    </section>
  );
}

function Slider({ times, reachesEnd }: ChartData) {
  const [first, last] = [times[0]! * 1000, times.at(-1)! * 1000];
  const at = selectedMoment.value ?? last;
  return (
    <input
      type="range"
      aria-label="Time shown"
      aria-valuetext={selectedMoment.value === undefined ? 'now' : dateTimeText(at)}
      min={first}
      max={last}
      step={(last - first) / (times.length - 1)}
      value={at}
      onInput={({ currentTarget }) => {
        const to = Number(currentTarget.value);
        go(to >= last && reachesEnd ? undefined : to);
      }}
    />
  );
}

const WHOLE = { maximumFractionDigits: 0 };

function hours(value: number): string {
  if (value > 0 && value < 0.01) return 'under 0.01 GPU-hours';
  const digits = Math.abs(value) < 10 ? { maximumSignificantDigits: 2 } : WHOLE;
  return `${value.toLocaleString([], digits)} GPU-hours`;
}

/**
 * Shows the GPU-hours of the chart's time range. GPU-hours saved are shown only for a finished run
 * that was compared with a baseline policy.
 */
function Hours({ totals }: ChartData) {
  const { provisionedGpuHours, heldGpuHours, reservedGpuHours } = totals;
  const saved = viewedRun.value?.saved;
  return (
    <p>
      In this period, hosts provided {hours(provisionedGpuHours)}. Cells and jobs held{' '}
      {hours(heldGpuHours)}. Reserving GPUs for the open notebooks would have taken{' '}
      {hours(reservedGpuHours)}.{' '}
      {saved !== undefined && (
        <b>
          {saved.gpuHours < 0 ? 'The whole run needed ' : 'The whole run saved '}
          {hours(Math.abs(saved.gpuHours))} {saved.gpuHours < 0 ? 'more than' : 'compared with'}{' '}
          {saved.against}.
        </b>
      )}
    </p>
  );
}

/** One line of the chart: its name, colour and values. */
interface Line {
  readonly label: string;
  readonly colour: string;
  readonly dash?: number[];
  readonly scale?: string;
  readonly values: (chart: ChartData) => readonly (number | null)[] | undefined;
  /** set for a layer of a stack, whose `values` include those below it: its own value, for the legend */
  readonly ownValue?: (chart: ChartData, index: number) => number;
}

const DELAY: Line = {
  label: 'mean delay (s)',
  colour: '--line-delay',
  scale: 's',
  values: ({ delay }) => delay,
};

const LAYER_LABELS: Readonly<Record<GpuMemoryChartLayer, string>> = {
  running: 'running',
  waiting: 'held by waiting cells',
  idle: 'idle',
  outside: 'outside',
  parked: 'parked in RAM',
  queued: 'waited for',
};

function inGb(mb: number): number {
  return mb / (shownDashboardView.peek()?.mbPerGb ?? 1024);
}

function layerOf(layer: GpuMemoryChartLayer, at: number): Line {
  const stack = GPU_MEMORY_CHART_LAYERS.slice(0, at + 1);
  return {
    label: LAYER_LABELS[layer],
    colour: `--memory-${layer}`,
    values: ({ memory }) =>
      memory?.[layer].some((mb) => mb > 0)
        ? memory.total.map((_, index) =>
            inGb(stack.reduce((sum, each) => sum + memory[each][index]!, 0)),
          )
        : undefined,
    ownValue: ({ memory }, index) => inGb(memory?.[layer][index] ?? 0),
  };
}

/** The top layer comes first, because each layer is painted over the one above it. */
const MEMORY_LINES: readonly Line[] = [
  ...GPU_MEMORY_CHART_LAYERS.map(layerOf).reverse(),
  {
    label: 'all GPUs',
    colour: '--line-there',
    dash: [6, 4],
    values: ({ memory }) => memory?.total.map(inGb),
  },
];

const GPU_LINES: readonly Line[] = [
  { label: 'total GPUs', colour: '--line-there', values: ({ provisioned }) => provisioned },
  { label: 'GPUs in use', colour: '--line-held', values: ({ bound }) => bound },
  {
    label: 'GPUs needed if no cell waited',
    colour: '--line-needed',
    dash: [2, 4],
    values: ({ oracle }) => oracle,
  },
  DELAY,
  {
    label: 'what if: total GPUs',
    colour: '--line-there',
    dash: [8, 4],
    values: ({ times }) => tried(times, 'provisioned'),
  },
  {
    label: 'what if: GPUs in use',
    colour: '--line-held',
    dash: [8, 4],
    values: ({ times }) => tried(times, 'bound'),
  },
];

/**
 * Resamples a series from the what-if simulation at the chart's current `times`, because a live
 * chart has moved on since the simulation ran.
 */
function tried(times: readonly number[], line: 'provisioned' | 'bound') {
  if (whatIfAnswer.value?.kind !== 'simulated') return undefined;
  const { times: own, [line]: values } = whatIfAnswer.value.changed;
  if (own.length < 2) return undefined;
  const stepS = own[1]! - own[0]!;
  return times.map((at) => values[Math.round((at - own[0]!) / stepS)] ?? null);
}

interface LinesProps {
  lines: readonly Line[];
  unit: 'GB' | 'GPUs';
}

function Lines({ lines, unit }: LinesProps) {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(undefined);
  useSignalEffect(() => {
    const now = chartData.value;
    // Read `selectedMoment` here to subscribe to it, so that the chart's line at the shown moment
    // is redrawn.
    const at = selectedMoment.value;
    if (now === undefined || place.current === null) return;
    const width = place.current.clientWidth;
    plot.current ??= newPlot(place.current, width, { lines, unit });
    const none = now.times.map(() => null);
    const data = lines.map(({ values }) => [...(values(now) ?? none)]);
    plot.current.setData([[...now.times], ...data]);
    lines.forEach(({ values }, index) => {
      const show = values(now) !== undefined;
      if (plot.current!.series[index + 1]!.show !== show)
        plot.current!.setSeries(index + 1, { show });
    });
    place.current.dataset['moment'] = String(at ?? '');
  });
  useEffect(() => {
    const fit = new ResizeObserver(([entry]) =>
      plot.current?.setSize({ width: entry!.contentRect.width, height: HEIGHT }),
    );
    fit.observe(place.current!);
    const theme = matchMedia('(prefers-color-scheme: dark)');
    theme.onchange = () => plot.current?.redraw();
    return () => {
      theme.onchange = null;
      fit.disconnect();
      plot.current?.destroy();
    };
  }, []);
  const label = unit === 'GB' ? 'GPU memory over time' : 'GPUs and delay over time';
  return <div ref={place} class="lines" role="img" aria-label={label} />;
}

function newPlot(place: HTMLElement, width: number, { lines, unit }: LinesProps): UPlot {
  const colour = (name: string) => (): string => colourOf(place, name);
  const axis = { stroke: colour('--quiet'), grid: { stroke: colour('--line'), width: 1 } };
  return new UPlot(
    {
      width,
      height: HEIGHT,
      cursor: { drag: { x: false, y: false } },
      scales: { y: { range: (_, __, max) => [0, Math.max(1, max * 1.05)] }, s: { range } },
      axes: [
        {
          ...axis,
          space: WIDEST_MOMENT,
          values: (_, times) =>
            times.map((at) => shortMoment(at * 1000, 1000 * (times[1]! - times[0]!))),
        },
        { ...axis, label: unit },
        {
          ...axis,
          label: 'delay (s)',
          // Room for delays of days, which have six digits.
          size: 70,
          show: lines.includes(DELAY),
          side: 1,
          scale: 's',
          grid: { show: false },
        },
      ],
      series: [
        { value: (_, at) => (at === null ? '' : dateTimeText(at * 1000)) },
        ...lines.map(
          ({ label, colour: name, dash, scale = 'y', ownValue }): UPlot.Series => ({
            label,
            scale,
            width: ownValue ? 0 : 2,
            ...(ownValue && { fill: colour(name) }),
            stroke: colour(name),
            spanGaps: true,
            ...(dash === undefined ? {} : { dash }),
            value: (_, value, __, index) =>
              value === null ? '' : (ownValue?.(chartData.peek()!, index!) ?? value).toFixed(1),
          }),
        ),
      ],
      hooks: {
        // uPlot empties the legend after it has drawn, and when the pointer leaves.
        draw: [drawMoment, (plot) => queueMicrotask(() => fillLegend(plot))],
        setCursor: [fillLegend],
        ready: [(plot) => plot.over.addEventListener('click', goTo(plot))],
      },
    },
    [[]],
    place,
  );
}

/** Resolves a CSS variable to a colour for the canvas, in the current light or dark theme. */
function colourOf(place: HTMLElement, name: string): string {
  const probe = place.appendChild(document.createElement('i'));
  probe.style.color = `var(${name})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}

const range: UPlot.Range.Function = (_, __, max) => [0, Math.max(1, (max ?? 0) * 1.05)];

/** An axis label, with only as much precision as the tick interval needs. */
function shortMoment(atMs: number, stepMs: number): string {
  if (!isCalendarTime(atMs)) {
    const [day = '', time = ''] = dateTimeText(atMs).split(', ');
    return stepMs >= 86_400_000 || time.startsWith('00:00') ? day : time.slice(0, 5);
  }
  const date = new Date(atMs);
  if (stepMs >= 43_200_000) return date.toLocaleDateString([], { month: 'short', day: 'numeric' });
  const seconds = stepMs < 60_000 ? ({ second: '2-digit' } as const) : {};
  return date.toLocaleTimeString([], { hour: '2-digit', minute: '2-digit', ...seconds });
}

function goTo(plot: UPlot): () => void {
  return () => {
    const { left = -1 } = plot.cursor;
    if (left >= 0) go(plot.posToVal(left, 'x') * 1000);
  };
}

/** Without a pointer in the chart, the legend has the values of the moment that is shown. */
function fillLegend(plot: UPlot): void {
  const at = selectedMoment.peek();
  const { length } = plot.data[0];
  if ((plot.cursor.left ?? -1) >= 0 || length === 0) return;
  plot.setLegend({ idx: at === undefined ? length - 1 : plot.valToIdx(at / 1000) });
}

/** Draws a vertical line in the chart at the past moment that the page shows. */
function drawMoment(plot: UPlot): void {
  const at = selectedMoment.peek();
  if (at === undefined) return;
  const { ctx, bbox } = plot;
  const x = plot.valToPos(at / 1000, 'x', true);
  ctx.save();
  ctx.strokeStyle = colourOf(plot.root, '--bad');
  ctx.lineWidth = 2;
  ctx.beginPath();
  ctx.moveTo(x, bbox.top);
  ctx.lineTo(x, bbox.top + bbox.height);
  ctx.stroke();
  ctx.restore();
}
