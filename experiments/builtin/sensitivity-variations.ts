import type { NumberOption, OptionDefinition } from '../../core/config/option.ts';
import { OPTIONS, type OptionName, type PartialConfig } from '../../core/config/options.ts';

/**
 * A configuration in which one option is set lower or higher, and all others keep their defaults.
 */
export interface OptionVariation {
  readonly option: OptionName;
  readonly side: 'low' | 'high';
  /** the option's changed value as text for tables and figures, such as 'off' or '× 2' */
  readonly setting: string;
  readonly config: PartialConfig;
  readonly label: string;
}

/**
 * Lists the configurations of the sensitivity study. Each changes one option whose default is
 * uncertain (its `source` is 'guess' or 'summary'): a number is halved or doubled, a boolean
 * inverted. Defaults that are zero or empty are skipped.
 */
export function sensitivityVariations(): OptionVariation[] {
  return (Object.keys(OPTIONS) as OptionName[]).flatMap((option) => {
    const described: OptionDefinition = OPTIONS[option];
    const isDoubtful = described.source === 'guess' || described.source === 'summary';
    return isDoubtful ? variationsOf(option, described) : [];
  });
}

function variationsOf(name: OptionName, option: OptionDefinition): OptionVariation[] {
  switch (option.type) {
    case 'integer':
    case 'number':
      return [
        ...variation(name, option, 'low', numberSetting(option, 0.5)),
        ...variation(name, option, 'high', numberSetting(option, 2)),
      ];
    case 'boolean':
      return variation(name, option, option.default ? 'low' : 'high', !option.default);
    case 'quantiles':
    case 'sizes':
      return [
        ...variation(name, option, 'low', scaled(option.default, 0.5)),
        ...variation(name, option, 'high', scaled(option.default, 2)),
      ];
    case 'choice':
    case 'name':
    case 'numbers':
    case 'host-types':
    case 'faults':
      return [];
  }
}

function numberSetting(option: NumberOption, factor: number): number {
  const value = Math.min(option.max, Math.max(option.min, option.default * factor));
  return option.type === 'integer' ? Math.floor(value) : value;
}

function variation(
  option: OptionName,
  described: OptionDefinition,
  side: 'low' | 'high',
  value: unknown,
): OptionVariation[] {
  if (JSON.stringify(value) === JSON.stringify(described.default)) return [];
  if (Array.isArray(value) && value.length === 0) return [];
  const plain =
    typeof value === 'boolean' ? (value ? 'on' : 'off') : side === 'low' ? '÷ 2' : '× 2';
  const setting = typeof value === 'number' ? grouped(value) : plain;
  // Vary only the assumed model sizes: those that a trace has measured are not in doubt.
  const kept = option === 'modelSizesMb' && { modelSizesFrom: 'trace' };
  const config = { [option]: value, ...kept } as PartialConfig;
  return [{ option, side, setting, config, label: `${option} ${plain}` }];
}

/**
 * Multiplies an option's value by `factor`: the ms of each [percent, ms] quantile, or each size in
 * a map.
 */
function scaled(value: unknown, factor: number): unknown {
  if (Array.isArray(value)) {
    return value.map(([percent, ms]: [number, number]) => [percent, ms * factor]);
  }
  return Object.fromEntries(
    Object.entries(value as Record<string, number>).map(([name, size]) => [name, size * factor]),
  );
}

/** The option's label in figures, with its default and unit. */
export function optionLabel(name: OptionName): string {
  const { default: value, unit } = OPTIONS[name] as OptionDefinition;
  if (typeof value === 'object') return name;
  return `${name} (${typeof value === 'number' ? grouped(value) : value}${unit === '' ? '' : ` ${unit}`})`;
}

function grouped(value: number): string {
  const [whole, fraction] = String(value).split('.');
  const digits = whole!.replace(/\B(?=(\d{3})+$)/g, ',');
  return fraction === undefined ? digits : `${digits}.${fraction}`;
}
