/** Labels beside a chart are wrapped at about this many characters per line. */
const LINE_LENGTH = 14;
export const LINE_HEIGHT = 14;

/** Wraps a label into lines that fit beside a chart, breaking after spaces, "-", "/" and "=". */
export function wrapLabel(name: string): string[] {
  const lines = [''];
  for (const part of name.split(/(?<=[\s\-/=])/)) {
    if (`${lines.at(-1)}${part}`.trimEnd().length > LINE_LENGTH && lines.at(-1) !== '')
      lines.push('');
    lines[lines.length - 1] += part;
  }
  return lines.flatMap((line) => line.trimEnd().match(/.{1,16}/g) ?? []);
}

/** Estimated width in px of 12 px text in a wide font. There is no browser to measure it. */
export function textWidth(text: string): number {
  return Math.ceil(text.length * 6.8);
}

/** The size in px needed for the largest of these names, after line wrapping. */
export function labelBoxSize(names: readonly string[]): { width: number; height: number } {
  const lines = names.map(wrapLabel);
  return {
    width: Math.max(0, ...lines.flat().map(textWidth)),
    height: LINE_HEIGHT * Math.max(1, ...lines.map(({ length }) => length)),
  };
}
