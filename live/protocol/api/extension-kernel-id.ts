/**
 * Kernels that serve Jupyter Server extensions have this in the middle of their ids: the job that
 * runs a user's extension server, and the kernels that the server starts, as for grading. They get
 * no secrets. The id carries that, because a restarted gateway is asked for a process's secrets
 * before it knows anything else about the kernel. Random UUIDs have the version 4 in this place.
 */
const MARK = '-8e87-b05e-';
const MARK_AT = 13;

export function toExtensionKernelId(uuid: string): string {
  return uuid.slice(0, MARK_AT) + MARK + uuid.slice(MARK_AT + MARK.length);
}

export function isExtensionKernelId(id: string): boolean {
  return id.startsWith(MARK, MARK_AT);
}
