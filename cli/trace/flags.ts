import { NbosError } from '../../core/errors.ts';
import {
  IMPORT_OPTIONS,
  type ImportOption,
  type ImportOptionName,
  TRACE_FORMATS,
  type TraceFormat,
} from '../../traces/formats/import-options.ts';
import { didYouMeanHint } from '../../util/text/suggest.ts';
import {
  booleanOption,
  durationOption,
  type FlagTable,
  getNumber,
  getString,
  integerOption,
  numberOption,
  type ParsedArguments,
  requireString,
  stringOption,
} from '../arguments.ts';

const NAMES = Object.keys(IMPORT_OPTIONS) as ImportOptionName[];
const IMPORTING = 'Reading traces:';
const FORMATS = ['auto', ...TRACE_FORMATS] as const;

/** The flags of every command that reads a trace: `--format` and those of the importers. */
export const TRACE_FLAGS: FlagTable = {
  format: stringOption(`format of the trace: ${FORMATS.join(', ')}`, {
    default: 'auto',
    group: IMPORTING,
  }),
  ...Object.fromEntries(
    NAMES.map((name) => [IMPORT_OPTIONS[name].flag, flagOf(IMPORT_OPTIONS[name])]),
  ),
};

function flagOf(option: ImportOption): FlagTable[string] {
  const of = option.of === undefined ? '' : ` (for ${option.of})`;
  const unit = option.unit === undefined || option.unit === 'ms' ? '' : `, in ${option.unit}`;
  const describe = `${option.meaning}${unit}${of}`;
  switch (option.type) {
    case 'boolean':
      return { ...booleanOption(describe), group: IMPORTING };
    case 'integer':
      if (option.unit === 'ms') return durationOption(option.flag, describe, { group: IMPORTING });
      return integerOption(option.flag, option.min, describe, { group: IMPORTING });
    case 'number':
      return numberOption(option.flag, option.min, describe, { group: IMPORTING });
    case 'choice': {
      const isListed = option.choices.every((each) => RegExp(`\\b${each}\\b`).test(option.meaning));
      const choices = isListed ? '' : `: ${option.choices.join(', ')}`;
      return stringOption(`${describe}${choices}`, { group: IMPORTING });
    }
    case 'text':
      return stringOption(describe, { group: IMPORTING });
  }
}

/** The options of `loadTrace` from the command line. Absent flags keep their defaults. */
export function importOptionsFromFlags(
  given: ParsedArguments,
): { format: TraceFormat | 'auto' } & ParsedArguments {
  const format = getString(given, 'format') ?? 'auto';
  if (!FORMATS.includes(format as TraceFormat))
    throw new NbosError(
      'format-unknown',
      `--format: unknown format "${format}"`,
      didYouMeanHint(format, FORMATS),
    );
  const options: Record<string, unknown> = {};
  for (const name of NAMES) {
    const value = given[IMPORT_OPTIONS[name].flag];
    if (value !== undefined) options[name] = value;
  }
  return { ...options, format: format as TraceFormat | 'auto' };
}

/** Flags that cut a window out of a trace or draw sessions from it. */
export const TRACE_SAMPLING_FLAGS: FlagTable = {
  window: durationOption('window', 'length of the window cut out of the trace, such as 17.5h'),
  from: durationOption('from', 'start of the window (default: drawn from the seed)'),
  peak: numberOption(
    'peak',
    0,
    'leave out sessions, so that the open sessions never request more than this many GPUs in total',
  ),
};

export function samplingOptionsFromFlags(given: ParsedArguments, seed: number) {
  if (given['from'] !== undefined && given['window'] === undefined)
    throw new NbosError(
      'usage',
      '--from requires --window',
      'Add --window, such as --window 17.5h.',
    );
  return {
    windowMs: getNumber(given, 'window'),
    fromMs: getNumber(given, 'from'),
    peakGpus: getNumber(given, 'peak'),
    seed,
  };
}

/** Positional PATH of the commands on one trace. */
export const TRACE_PATH_ARGUMENT: FlagTable = {
  path: { type: 'string', describe: 'file or folder of the trace', demandOption: true },
};

export function tracePathArgument(given: ParsedArguments): string {
  return requireString(given, 'path');
}
