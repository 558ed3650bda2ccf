/** A file's decimal separator; 'unclear' if its numbers do not reveal it. */
export type DecimalMark = '.' | ',' | 'unclear';

const DECIMAL = /^[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?$/;
/** Matches numbers with commas between thousands, such as 1,234.5 and 1,234,567. */
const COMMA_GROUPS = /^[+-]?\d{1,3}((,\d{3})+\.\d+|(,\d{3}){2,})$/;
/** Matches numbers with points between thousands, such as 1.234,5 and 1.234.567. */
const POINT_GROUPS = /^[+-]?\d{1,3}((\.\d{3})+,\d+|(\.\d{3}){2,})$/;
const DECIMAL_COMMA = /^[+-]?\d+,\d+$/;
/** 1,234 and 1.234: ambiguous, since the mark may separate decimals or thousands */
const ONE_GROUP = /^[+-]?[1-9]\d{0,2}([.,])\d{3}$/;

/** The decimal separator that these fields use, if they are consistent. */
export function decimalMarkIn(fields: Iterable<string>): DecimalMark {
  const marks = new Set<DecimalMark>();
  for (const field of fields) {
    const match = /^\s*[+-]?\d*([.,])(\d+)\s*$/.exec(field);
    if (match !== null && !ONE_GROUP.test(field.trim())) marks.add(match[1] as DecimalMark);
    else if (COMMA_GROUPS.test(field)) marks.add('.');
    else if (POINT_GROUPS.test(field)) marks.add(',');
  }
  const [mark] = marks;
  return mark !== undefined && marks.size === 1 ? mark : 'unclear';
}

/** Whether `text` could be two different numbers, because the decimal separator is unknown. */
export function isAmbiguousNumber(text: string, mark: DecimalMark): boolean {
  return mark === 'unclear' && ONE_GROUP.test(text.trim());
}

/** Parses a number. NaN for other text, and for an ambiguous number. */
export function parseDecimal(text: string, mark: DecimalMark = '.'): number {
  const value = Number(plain(text.trim(), mark));
  // Adding 0 turns -0 into 0, since the two would hash differently.
  return Number.isFinite(value) ? value + 0 : Number.NaN;
}

function plain(text: string, mark: DecimalMark): string {
  const group = ONE_GROUP.exec(text)?.[1];
  if (group !== undefined && mark === 'unclear') return 'NaN';
  if (group !== undefined && group !== mark) return text.replace(group, '');
  if (DECIMAL.test(text)) return text;
  if (COMMA_GROUPS.test(text)) return text.replaceAll(',', '');
  if (POINT_GROUPS.test(text)) return text.replaceAll('.', '').replace(',', '.');
  return DECIMAL_COMMA.test(text) ? text.replace(',', '.') : 'NaN';
}
