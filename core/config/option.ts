/**
 * Where a default comes from: our measurements, the reference implementation's code, summaries of
 * its paper, or a guess.
 */
export type OptionSource = 'measured' | 'code' | 'summary' | 'guess';

export type OptionGroup =
  | 'cluster'
  | 'policy'
  | 'scaling'
  | 'subscription'
  | 'execution'
  | 'cards'
  | 'turns'
  | 'prewarm'
  | 'reclamation'
  | 'latency'
  | 'faults'
  | 'money'
  | 'replay'
  | 'output'
  // The groups from here on apply only to the live system, not to the simulator.
  | 'sleep'
  | 'gateway'
  | 'http'
  | 'host'
  | 'kernel';

interface Described {
  readonly group: OptionGroup;
  /** unit of the option's value, such as 'ms'; '' for a plain word or count */
  readonly unit: string;
  readonly source: OptionSource;
  readonly meaning: string;
}

export interface NumberOption extends Described {
  readonly type: 'integer' | 'number';
  readonly default: number;
  readonly min: number;
  readonly max: number;
}

export interface BooleanOption extends Described {
  readonly type: 'boolean';
  readonly default: boolean;
}

export interface ChoiceOption<C extends string> extends Described {
  readonly type: 'choice';
  readonly default: C;
  readonly choices: readonly C[];
}

/** A name, such as a placement's, whose valid values are listed in a registry elsewhere. */
export interface NameOption extends Described {
  readonly type: 'name';
  readonly default: string;
}

/** An option whose value is a list or an object. The fields are documented on the value's type. */
export interface StructureOption<T> extends Described {
  readonly type: 'quantiles' | 'sizes' | 'numbers' | 'host-types' | 'faults';
  readonly default: T;
}

/** The definition of one configuration option: its type, default, valid values and description. */
export type OptionDefinition =
  NumberOption | BooleanOption | ChoiceOption<string> | NameOption | StructureOption<unknown>;

/**
 * The short form in which an option is declared; `defineOptionGroup` completes it. By default, a
 * number is an integer from 0 to 1,000,000,000 and has no unit.
 */
interface Written {
  readonly default: unknown;
  readonly type?: StructureOption<unknown>['type'];
  /** set if the option accepts fractions as well as integers */
  readonly fraction?: true;
  readonly min?: number;
  readonly max?: number;
  readonly choices?: readonly string[];
  readonly unit?: string;
  readonly source: OptionSource;
  readonly meaning: string;
}

const MAX = 1_000_000_000;

type OptionOf<W extends Written> = W extends {
  readonly choices: readonly (infer C extends string)[];
}
  ? ChoiceOption<C>
  : W extends { readonly type: string }
    ? StructureOption<W['default']>
    : W['default'] extends number
      ? NumberOption
      : W['default'] extends boolean
        ? BooleanOption
        : NameOption;

/** Maps the type of an option's definition to the type of that option's value in `Config`. */
export type OptionValueOf<O> = O extends { readonly type: 'choice'; readonly default: infer C }
  ? C
  : O extends NumberOption
    ? number
    : O extends BooleanOption
      ? boolean
      : O extends NameOption
        ? string
        : O extends StructureOption<infer T>
          ? T
          : never;

/** Expands the short declarations of one group's options by filling in type, unit and bounds. */
export function defineOptionGroup<const W extends Readonly<Record<string, Written>>>(
  group: OptionGroup,
  written: W,
): { readonly [K in keyof W]: OptionOf<W[K]> } {
  const complete = Object.entries(written).map(([name, option]) => [
    name,
    completed(group, option),
  ]);
  return Object.fromEntries(complete);
}

function completed(group: OptionGroup, written: Written): OptionDefinition {
  const { default: value, unit = '', source, meaning } = written;
  const described = { group, unit, source, meaning };
  if (written.choices !== undefined) {
    return { type: 'choice', default: String(value), choices: written.choices, ...described };
  }
  if (written.type !== undefined) return { type: written.type, default: value, ...described };
  if (typeof value === 'boolean') return { type: 'boolean', default: value, ...described };
  if (typeof value === 'string') return { type: 'name', default: value, ...described };
  const type = written.fraction === true ? 'number' : 'integer';
  const { min = 0, max = MAX } = written;
  return { type, default: Number(value), min, max, ...described };
}
