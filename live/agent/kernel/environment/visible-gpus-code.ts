type Assignment = (name: string, value: string) => string;

const shell: Assignment = (name, value) => `export ${name}="${value}"`;
const table: Assignment = (name, value) => `ENV["${name}"] = "${value}";`;
const matlab: Assignment = (name, value) => `setenv('${name}', '${value}');`;
const node: Assignment = (name, value) => `void (process.env["${name}"] = "${value}");`;

/** How each language sets an environment variable, by the name in its kernel_info_reply. */
const ASSIGNMENTS = new Map<string, Assignment>([
  ['r', (name, value) => `invisible(Sys.setenv(${name} = "${value}"))`],
  ['julia', table],
  ['ruby', table],
  ['bash', shell],
  ['zsh', shell],
  ['matlab', matlab],
  ['octave', matlab],
  ['javascript', node],
  ['typescript', node],
  ['c++', (name, value) => `#include <stdlib.h>\nsetenv("${name}", "${value}", 1);`],
  ['rust', (name, value) => `unsafe { std::env::set_var("${name}", "${value}"); }`],
  ['python', (name, value) => `__import__("os").environ["${name}"] = "${value}"`],
]);

/** Code that shows a kernel without the helper its GPUs. Undefined for an unknown language. */
export function setVisibleGpusSnippet(
  language: string,
  devices: readonly number[],
): string | undefined {
  const assign = ASSIGNMENTS.get(language.toLowerCase());
  if (assign === undefined) return undefined;
  const order = assign('CUDA_DEVICE_ORDER', 'PCI_BUS_ID');
  return `${order}\n${assign('CUDA_VISIBLE_DEVICES', devices.join())}`;
}
