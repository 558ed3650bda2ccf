import { NbosError } from '../../../core/errors.ts';
import { didYouMeanHint } from '../../../util/text/suggest.ts';
import { TEXT_COLOR } from './theme.ts';

/** How the lines, bars and points of one policy are drawn, in every figure of a report. */
export interface SeriesStyle {
  readonly color: string;
  /** SVG dash pattern; '' is solid */
  readonly dash: string;
  /** the policy's display name in figures, if the user set one with --name */
  readonly name?: string;
}

export type SeriesStyles = ReadonlyMap<string, SeriesStyle>;

export const ORACLE_STYLE: SeriesStyle = { color: TEXT_COLOR, dash: '1 3' };

/**
 * Line styles of the built-in policies. They can be told apart with any common colour blindness, on
 * light and dark backgrounds.
 */
const BUILT_IN: Readonly<Record<string, SeriesStyle>> = {
  reservation: { color: '#949494', dash: '10 4' },
  'batch-fcfs': { color: '#c83603', dash: '2 3' },
  notebookos: { color: '#4a87f4', dash: '' },
  lcp: { color: '#107f63', dash: '10 3 2 3' },
  gandiva: { color: '#800d66', dash: '5 3' },
  culling: { color: '#b68f06', dash: '4 2 1 2' },
};

/**
 * Built-in policies that borrow the colour of a policy with which they are seldom compared. They
 * thus take none of the colours that a user's policies get first.
 */
const BORROWED: Readonly<Record<string, SeriesStyle>> = {
  'batch-easy': { color: BUILT_IN['lcp']!.color, dash: '6 4' },
};

const ALL: readonly SeriesStyle[] = [
  { color: '#6b3bc3', dash: '12 3 2 3 2 3' },
  { color: '#571009', dash: '7 2' },
  ...Object.values(BUILT_IN),
];

/**
 * Assigns a colour and dash pattern to each series name. The policies in BUILT_IN always get the
 * same style, and those in BORROWED do if its colour is free. Other names take the unused styles in
 * order. Call it once with all names of a report.
 */
export function seriesStylesOf(names: readonly string[]): SeriesStyles {
  const styles = new Map<string, SeriesStyle>();
  for (const name of names) if (Object.hasOwn(BUILT_IN, name)) styles.set(name, BUILT_IN[name]!);
  const taken = new Set([...styles.values()].map(({ color }) => color));
  for (const [name, style] of Object.entries(BORROWED)) {
    if (!names.includes(name) || taken.has(style.color)) continue;
    styles.set(name, style);
    taken.add(style.color);
  }
  const left = ALL.filter(({ color }) => !taken.has(color));
  let given = 0;
  for (const name of names) {
    if (styles.has(name)) continue;
    styles.set(name, left[given] ?? combined(given - left.length));
    given++;
  }
  return styles;
}

/** Display names for figures, by policy name. */
export type PolicyDisplayNames = Readonly<Record<string, string>>;

/**
 * Adds the display names from --name to the policies' styles. A style can then be looked up by the
 * policy's name or by its display name.
 * @throws NbosError usage
 */
export function withDisplayNames(styles: SeriesStyles, names: PolicyDisplayNames): SeriesStyles {
  const all = new Map(styles);
  for (const [policy, name] of Object.entries(names)) {
    const style = styles.get(policy);
    if (style === undefined)
      throw new NbosError(
        'usage',
        `--name: no figure shows "${policy}"`,
        didYouMeanHint(policy, [...styles.keys()]),
      );
    if (name !== policy && all.has(name))
      throw new NbosError('usage', `--name: two policies would be "${name}"`, 'Choose another.');
    all.set(policy, { ...style, name }).set(name, { ...style, name });
  }
  return all;
}

/** Relabels runs with their display names. */
export function relabelRuns<Run extends { readonly label: string }>(
  runs: readonly Run[],
  styles: SeriesStyles,
): Run[] {
  return runs.map((run) => ({ ...run, label: styles.get(run.label)?.name ?? run.label }));
}

/** Once all colours are taken, reuses them with different dash patterns. */
function combined(i: number): SeriesStyle {
  const shift = 1 + Math.floor(i / ALL.length);
  const { color } = ALL[i % ALL.length]!;
  return { color, dash: ALL[(i + shift) % ALL.length]!.dash };
}
