/** The image that `nbos image build` makes. */
export const DEFAULT_IMAGE = 'notebookos/kernel:1';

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
