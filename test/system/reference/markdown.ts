/** A generated page: its title, and blocks that are separated by blank lines. */
export function page(title: string, blocks: readonly string[]): string {
  const notice = '<!-- Generated from the code by `npm run docs`. Do not edit. -->';
  return `${[notice, `# ${title}`, ...blocks.filter((block) => block !== '')].join('\n\n')}\n`;
}

/** A table; nothing when there are no rows. */
export function table(heads: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return '';
  const line = (cells: readonly string[]): string => cells.map(escaped).join(' | ').trimEnd();
  return [line(heads), heads.map(() => '---').join('|'), ...rows.map(line)].join('\n');
}

/** A list of names with their meanings; nothing when there are none. */
export function definitionList(
  rows: readonly (readonly [name: string, meaning: string])[],
): string {
  return rows.map(([name, meaning]) => `* ${name}: ${escaped(meaning)}`).join('\n');
}

/** Joins neighbouring rows of a name and a meaning that have the same meaning. */
export function joinEqualRows(rows: readonly (readonly string[])[]): string[][] {
  const joined: string[][] = [];
  for (const [name, meaning] of rows) {
    const last = joined.at(-1);
    if (last !== undefined && last[1] === meaning) last[0] += `, ${name}`;
    else joined.push([name!, meaning!]);
  }
  return joined;
}

export function code(text: string): string {
  return `\`${text}\``;
}

/** Markdown would take a `|` for the end of the cell, and `*` or `<` outside code for markup. */
function escaped(cell: string): string {
  return cell
    .replaceAll(/`[^`]*`|[*<]/g, (found) => (found.length === 1 ? `\\${found}` : found))
    .replaceAll('|', '\\|');
}

/** Throws unless the descriptions and the code name the same things. */
export function assertAllDescribed(
  file: string,
  described: readonly string[],
  inCode: readonly string[],
): void {
  const problems = [
    ...inCode.filter((each) => !described.includes(each)).map((each) => `lacks ${each}`),
    ...described.filter((each) => !inCode.includes(each)).map((each) => `must drop ${each}`),
  ];
  if (problems.length > 0) throw new Error(`test/system/reference/${file} ${problems.join('; ')}`);
}
