/** The kernel image for new sites. A site saves this name in its settings when it is created. */
export const DEFAULT_IMAGE = 'notebookos/kernel:2';

/**
 * The kernel image to use when a site's settings name no image. It has Python 3.11, because sites
 * created before 0.10.0 name none, and their users' packages and saved functions need that Python.
 */
export const UNNAMED_IMAGE = 'notebookos/kernel:1';

/** A kernel image whose name tells `nbos image build` which Python and packages to install. */
export interface StockImage {
  readonly name: string;
  readonly python: string;
  readonly hasTorch: boolean;
}

/**
 * The images that hosts build themselves, newest first. A name never changes its Python, because
 * users' installed packages and saved functions belong to that version.
 */
export const STOCK_IMAGES: readonly StockImage[] = [
  { name: DEFAULT_IMAGE, python: '3.15', hasTorch: false },
  { name: 'notebookos/torch:2', python: '3.15', hasTorch: true },
  { name: UNNAMED_IMAGE, python: '3.11', hasTorch: false },
  { name: 'notebookos/torch:1', python: '3.11', hasTorch: true },
];

export function findStockImage(name: string): StockImage | undefined {
  return STOCK_IMAGES.find((each) => each.name === name);
}

/** The kernel's command. It works in any image whose `python3` has ipykernel. */
export const KERNEL_ARGV: readonly string[] = [
  'python3',
  '-m',
  'ipykernel_launcher',
  '-f',
  '{connection_file}',
];

/** Labels by which an agent finds its containers again after a restart. */
export const CONTAINER_LABELS = {
  system: 'org.notebookos.system',
  host: 'org.notebookos.host',
  kind: 'org.notebookos.kind',
  directory: 'org.notebookos.directory',
} as const;

/** What a container is started for: a user's kernel, a prewarmed process, or a check. */
export type ContainerKind = 'kernel' | 'pooled' | 'probe';
