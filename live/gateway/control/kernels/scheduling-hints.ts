import { normalizeGpuSizeText } from '../../../../core/state/gpu-type-matching.ts';
import {
  HISTORY_MAGIC_PATTERN,
  historyCommandOf,
} from '../../../protocol/log/undo-history-command.ts';

/**
 * Parses scheduling hints in a cell's code: `# nbos: gpus=2 background`, `%%gpus 2` and `%gpus 2`.
 * The gateway needs them before the cell is placed, so no kernel can evaluate them. The helper's
 * `shell/magics.py` only keeps these lines out of IPython's way.
 */
export interface SchedulingHints {
  /** number of GPUs for this cell; below 1, a share of one GPU */
  gpus?: number;
  /** the cell runs only on GPUs that would otherwise be idle */
  background?: true;
  /** this cell and the kernel's queued cells continue after the client asks for a shutdown */
  detach?: true;
  /**
   * Number of GPUs that `%gpus` sets for this cell and later ones. `default` means the number that
   * the kernel was started with.
   */
  notebookGpus?: number | 'default';
  /** the type or least size of this cell's GPUs, such as "A100 80GB"; '' for any */
  gpuType?: string;
  /** the type or least size of GPU that `%gpus` sets for this cell and later ones */
  notebookGpuType?: string;
  /** the cell has no code but `%gpus`, or is a history command such as `%undo` */
  isOnlyMagic?: true;
  /** why the cell is refused: a magic is malformed */
  refusal?: string;
  /** warnings about mistyped hints; the cell still runs */
  notes: string[];
}

const MAY_HAVE_HINTS = /nbos|nbso|nobs|notebookos|%(gpu|undo|restore|states|keep)/i;
/** Longer lines are not hints, which bounds the work of the patterns below. */
const LONGEST_LINE = 300;
const MAX_NOTES = 3;
const MAX_GPUS = 1024;

const COMMENT = /^#\s*nbos:(.*)$/;
const NEARLY_COMMENT =
  /#+\s*(?:nbos\s*:|(?:nbos|nbso|nobs|notebookos)[\s:,;=-]*(?:gpu|background|detach))(.*)$/i;
const MAGIC = /^(%%?)gpus(?:\s+(.*))?$/;
const NEARLY_MAGIC = /^(%%?)gpus?[\s=:]*([\d./]+)$/i;
/** Cell magics whose body is Python that runs in the kernel. */
const RUNS_PYTHON = /^%%(gpus|time|timeit|capture|prun|debug)\b/;
const NUMBER = /^(\d+\.?\d*|\.\d+)(?:\/([1-9]\d*))?$/;
/** `nbos.status()` or `nbos.output()`, perhaps with a literal argument or subscripts. */
const QUERY = /nbos\.(status|output)\((cell=)?(-?\d+)?\)(\[['"]\w+['"]\])*/.source;
/** A statement that needs no GPU, after its white space is removed. */
const QUERY_STATEMENT = new RegExp(
  `^(importnbos|(\\w+=)?${QUERY}|(p?print|display)\\(${QUERY}\\)|)$`,
);
const A_NUMBER = 'a number of GPUs, such as 0, 0.5 or 2, a type such as A100, a size such as 40GB';
const NAMED_TYPE = /^type=(\w[\w.-]*)$/;
/** A GPU type written without `type=`. It needs a letter and a digit, so that typos are refused. */
const BARE_TYPE = /^(any|(?=.*\d)(?=.*[a-zA-Z])\w[\w.-]*)$/;

/**
 * Parses a cell's scheduling hints. `# nbos:` comments and `%%gpus` apply only above the first line
 * of code. `%gpus` applies on any line of its own.
 */
export function parseSchedulingHints(code: string): SchedulingHints {
  const hints: SchedulingHints = { notes: [] };
  if (!MAY_HAVE_HINTS.test(code)) return hints;
  if (historyCommandOf(code) !== undefined) return { ...hints, isOnlyMagic: true };
  let [isHead, isPython, hasMagic, hasCode] = [true, true, false, false];
  let quotes = '';
  let isOnlyQueries = true;
  for (const whole of code.split('\n')) {
    const line = whole.trim();
    if (line === '') continue;
    const isShort = line.length <= LONGEST_LINE;
    const magic = isShort && quotes === '' ? MAGIC.exec(line) : null;
    const isComment = quotes === '' && line.startsWith('#');
    if (!isPython && !isComment && !line.startsWith('%%')) break;
    if (magic?.[1] === '%%') cellMagic(hints, line, magic[2] ?? '', isHead);
    else if (magic !== null) {
      lineMagic(hints, line, magic[2] ?? '', !isHead && /^\s/.test(whole));
      hasMagic = true;
    } else {
      if (isShort && quotes === '') otherLine(hints, line, isHead);
      if (isComment) continue;
      hasCode = true;
      isOnlyQueries &&= isShort && isQuery(line);
      if (isHead && line.startsWith('%%')) isPython &&= RUNS_PYTHON.test(line);
      else [isHead, quotes] = [false, openQuotes(line, quotes)];
    }
  }
  if (hasMagic && !hasCode) hints.isOnlyMagic = true;
  // Users call `nbos.status()` and `nbos.output()` to investigate a wait, so a cell with only those
  // calls must not wait for a GPU itself.
  if (hasCode && isOnlyQueries) hints.gpus ??= 0;
  return hints;
}

function isQuery(line: string): boolean {
  const statements = line.split('#')[0]!.replaceAll(/\s/g, '').split(';');
  return statements.every((each) => QUERY_STATEMENT.test(each));
}

/** The triple quotes that are open after this line; '' for none. */
function openQuotes(line: string, before: string): string {
  let open = before;
  for (const [found] of line.matchAll(/'''|"""/g))
    if (open === '' || open === found) open = open === '' ? found : '';
  return open;
}

function wordsOf(text: string): string[] {
  const bare = text.split('#')[0]!.replaceAll(/\s*=\s*/g, '=');
  return normalizeGpuSizeText(bare)
    .split(/[\s,]+/)
    .filter((word) => word !== '');
}

function gpusOf(word: string): number | undefined {
  const [, whole, parts = '1'] = NUMBER.exec(word) ?? [];
  const gpus = Number(whole) / Number(parts);
  return gpus <= MAX_GPUS ? gpus : undefined;
}

function note(hints: SchedulingHints, text: string): void {
  if (hints.notes.length < MAX_NOTES) hints.notes.push(text);
}

/** Rounds a GPU count above 1 up, with a warning: only a single GPU can be shared. */
function rounded(hints: SchedulingHints, gpus: number): number {
  if (gpus <= 1 || Number.isInteger(gpus)) return gpus;
  note(
    hints,
    `${gpus} GPUs are rounded up to ${Math.ceil(gpus)}: only a single GPU can be shared.`,
  );
  return Math.ceil(gpus);
}

/** Separates the words that name a type or least size of GPU from the others. */
function splitTypes(
  words: readonly string[],
  mayBeBare: boolean,
): { gpuType?: string; others: string[] } {
  const typeOf = (word: string): string | undefined =>
    (NAMED_TYPE.exec(word) ?? (mayBeBare ? BARE_TYPE.exec(word) : null))?.[1];
  const types = words.flatMap((word) => typeOf(word) ?? []);
  return {
    ...(types.length > 0 && { gpuType: types.filter((type) => type !== 'any').join(' ') }),
    others: words.filter((word) => typeOf(word) === undefined),
  };
}

/** Applies the words that are valid hints, and returns the others. */
function takeWords(hints: SchedulingHints, words: readonly string[], mayBeBare: boolean): string[] {
  const prefix = mayBeBare ? /^(gpus=)?/ : /^gpus=/;
  const { gpuType, others } = splitTypes(words, mayBeBare);
  if (gpuType !== undefined) hints.gpuType = gpuType;
  return others.filter((word) => {
    const gpus = prefix.test(word) ? gpusOf(word.replace(prefix, '')) : undefined;
    if (gpus !== undefined) hints.gpus = rounded(hints, gpus);
    else if (word === 'background' || word === 'detach') hints[word] = true;
    else return true;
    return false;
  });
}

function cellMagic(hints: SchedulingHints, line: string, text: string, isHead: boolean): void {
  const words = wordsOf(text);
  if (!isHead) hints.refusal ??= `"${line}" must stand above the cell's first line of code`;
  else if (words.length === 0 || takeWords(hints, words, true).length > 0)
    hints.refusal ??= `"${line}": expected ${A_NUMBER}, or "background"`;
}

function lineMagic(hints: SchedulingHints, line: string, text: string, isIndented: boolean): void {
  const { gpuType, others } = splitTypes(wordsOf(text), true);
  const [word = '', ...more] = others;
  // Without arguments, the magic only shows the kernel's status.
  if (word === '' && gpuType === undefined) return;
  const gpus = word === 'default' ? word : gpusOf(word);
  const early = 'It is read before the cell runs';
  if ([word, ...more].includes('background'))
    hints.refusal ??= `"${line}": "background" is for one cell. Begin that with %%gpus N background`;
  else if ((gpus === undefined && word !== '') || more.length > 0)
    hints.refusal ??= `"${line}": expected ${A_NUMBER}, or "default". ${early}, so it takes no variables`;
  else if (isIndented) hints.refusal ??= `"${line}" cannot stand in a block. ${early}`;
  else {
    if (gpus !== undefined) hints.notebookGpus = gpus === 'default' ? gpus : rounded(hints, gpus);
    if (gpuType !== undefined || gpus === 'default') hints.notebookGpuType = gpuType ?? '';
  }
}

function otherLine(hints: SchedulingHints, line: string, isHead: boolean): void {
  const words = wordsOf(COMMENT.exec(line)?.[1] ?? '');
  if (isHead && words.length > 0) {
    const unknown = takeWords(hints, words, false).join(' ');
    if (unknown !== '')
      note(hints, `"${unknown}" in "${line}" is ignored. Did you mean "${meant(line)}"?`);
    return;
  }
  if (HISTORY_MAGIC_PATTERN.test(line)) note(hints, `"${line}" works only alone in its cell.`);
  const magic = NEARLY_MAGIC.exec(line);
  if (magic !== null)
    note(hints, `"${line}" is ignored. Did you mean "${magic[1]}gpus ${magic[2]}"?`);
  const comment = NEARLY_COMMENT.exec(line);
  // If a quote follows, the apparent hint is probably inside a string literal, so do not warn.
  if (comment === null || /['"]/.test(comment[0])) return;
  const advice =
    isHead && comment.index === 0
      ? `Did you mean "${meant(line)}"?`
      : `Put "${meant(comment[0])}" on a line of its own, above the cell's code.`;
  note(hints, `"${comment[0]}" is ignored. ${advice}`);
}

/** The hint that is nearest to a mistyped one. */
function meant(line: string): string {
  const words = [/\b(ba?c?k|bg)/i.test(line) && 'background', /\bde?a?t/i.test(line) && 'detach'];
  const gpus = /\d*[./]?\d+/.exec(line)?.[0] ?? (words.some(Boolean) ? '' : 'N');
  return ['# nbos:', gpus && `gpus=${gpus}`, ...words].filter(Boolean).join(' ');
}
