import { stripVTControlCharacters } from 'node:util';
import type { Message } from '../e2e/notebook-client.ts';

/** What a cell shows, without what differs from one run of a plain kernel to the next. */
export interface Shown {
  readonly text: string;
  /** lines that NotebookOS itself put there */
  readonly notes: readonly string[];
}

const NOTE = /^NotebookOS: .*\n?/gm;
/** Pictures and the like are compared too; what they hold of chance is their ids alone. */
const NORMAL: readonly [RegExp, string][] = [
  // A line that was written over, as progress bars are.
  [/^.*\r(?!\n)/gm, ''],
  [/^(.*?)\d+%\|.*$/gm, '$1PROGRESS'],
  [/\b0x[0-9a-f]{6,}\b/gi, 'ADDRESS'],
  [/\b[0-9a-f]{32}\b|\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/g, 'ID'],
  [/\b\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d([.,]\d+)?/g, 'TIME'],
  [/\b(Mon|Tue|Wed|Thu|Fri|Sat|Sun), \d\d \w{3} \d{4}/g, 'DATE'],
  [/\b\d\d:\d\d:\d\d\b/g, 'TIME'],
  [/\b\d+(\.\d+)?( ?± ?\d+(\.\d+)?)? ?(ns|[µμu]s|ms|s|min)\b/g, 'DURATION'],
  [/\b\d+(\.\d+)?\+? ?([KMG]i?B|bytes)\b/g, 'SIZE'],
  [/\/ipykernel_\d+\/\d+\.py/g, '/ipykernel/CELL.py'],
];

export function normal(text: string): string {
  const plain = stripVTControlCharacters(text);
  return NORMAL.reduce((rest, [pattern, put]) => rest.replace(pattern, put), plain);
}

export function shownBy(outputs: readonly Message[], reply: Record<string, unknown>): Shown {
  const streams: Record<string, string> = { stdout: '', stderr: '' };
  const notes: string[] = [];
  const parts: string[] = [];
  for (const { header, content } of outputs) {
    const type = header.msg_type;
    if (type === 'stream') streams[content['name'] as string] += content['text'] as string;
    else if (type === 'error') parts.push((content['traceback'] as string[]).join('\n'));
    else if (/^(execute_result|(update_)?display_data)$/.test(type)) {
      const data = content['data'] as Record<string, unknown>;
      const plain = data['text/plain'];
      if (typeof plain === 'string' && plain.startsWith('NotebookOS: ')) notes.push(plain);
      else parts.push(`${type}\n${textOfData(data)}`);
    }
  }
  notes.push(...(streams['stderr']!.match(NOTE) ?? []).map((note) => note.trimEnd()));
  const said = [streams['stdout']!, streams['stderr']!.replace(NOTE, ''), ...parts];
  const state = `${reply['status']} ${reply['execution_count']}`;
  return { text: [...said.filter((part) => part !== ''), state].map(normal).join('\n'), notes };
}

function textOfData(data: Record<string, unknown>): string {
  return Object.keys(data)
    .sort()
    .map(
      (mime) =>
        `${mime}: ${typeof data[mime] === 'string' ? data[mime] : JSON.stringify(data[mime])}`,
    )
    .join('\n');
}
