/** Renders nbformat outputs for a terminal. Outputs without text show only their MIME type. */
export function outputsText(outputs: readonly unknown[]): string {
  return outputs.map((output) => outputText(output as Record<string, unknown>)).join('');
}

function outputText(output: Record<string, unknown>): string {
  switch (output['output_type']) {
    case 'stream':
      return joinMultilineText(output['text']);
    case 'error': {
      const lines = output['traceback'];
      if (Array.isArray(lines) && lines.length > 0) return withTrailingNewline(lines.join('\n'));
      return withTrailingNewline(`${output['ename']}: ${output['evalue']}`);
    }
    case 'execute_result':
    case 'display_data':
      return bundleText((output['data'] ?? {}) as Record<string, unknown>);
    default:
      return '';
  }
}

function bundleText(data: Record<string, unknown>): string {
  if (data['text/plain'] !== undefined)
    return withTrailingNewline(joinMultilineText(data['text/plain']));
  const [type] = Object.keys(data);
  return type === undefined ? '' : `(${type})\n`;
}

/** nbformat keeps text whole or as a list of lines. */
export function joinMultilineText(value: unknown): string {
  if (Array.isArray(value)) return value.map(String).join('');
  return typeof value === 'string' ? value : '';
}

export function withTrailingNewline(text: string): string {
  return text.endsWith('\n') ? text : `${text}\n`;
}
