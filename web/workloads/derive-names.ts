/** Derives a valid trace name from a file name such as `my trace (1).csv`. */
export function traceNameFromFileName(file: string): string {
  const plain = file.normalize('NFKD').replace(/[^\w. -]+/g, '');
  const name = /^[A-Za-z0-9]/.test(plain) ? plain : `trace${plain}`;
  // Keep the end of a long name, because some formats are detected by extension.
  return name.length <= 100 ? name : name.slice(0, 50) + name.slice(-50);
}

/** Derives a workload name from a trace name, avoiding those in `taken`. */
export function workloadNameOf(trace: string, taken: ReadonlySet<string>): string {
  const base = trace
    .replace(/\..*$/, '')
    .replace(/[^\w-]+/g, '-')
    .slice(0, 50);
  let name = base;
  for (let number = 2; taken.has(name); number++) name = `${base}-${number}`;
  return name;
}

/** The value of `--columns` in what the user has typed, which may be the whole flag of a hint. */
export function parseTypedColumns(typed: string): string {
  return typed
    .trim()
    .replace(/^--columns[ =]+/, '')
    .replace(/^(['"])(.*)\1$/, '$2');
}
