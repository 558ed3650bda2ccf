import { textTable } from '../../../util/text/text-table.ts';
import { type ParsedArguments, printResult } from '../../arguments.ts';
import { connectAdminClient } from './inspect-actions.ts';

/** `nbos config --effective`: what the running gateway uses, and where each value came from. */
export async function showEffectiveConfig(given: ParsedArguments): Promise<void> {
  const report = await connectAdminClient().settings();
  const rows = report.settings.map(({ name, siteName, flag, from, value }) => [
    siteName ?? (flag === undefined ? name : ''),
    flag ?? '',
    from,
    typeof value === 'string' && value !== '' ? value : JSON.stringify(value),
  ]);
  const lines = [
    textTable(['setting', 'flag', 'from', 'value'], rows),
    'Options that are not listed have the values of nbos config --all.',
    ...report.warnings.map((warning) => `warning: ${warning}`),
  ];
  printResult(given, lines.join('\n'), report);
}
