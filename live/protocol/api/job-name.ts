/** The name of a job's kernel. Stored journals know a job by nothing else, so its form is fixed. */
export function jobKernelName(id: string, program: string): string {
  return `job ${id} (${program})`;
}

/** The id of the job whose kernel has this name; undefined for the path of a notebook. */
export function jobIdOf(name: string): string | undefined {
  return /^job ([\da-f]{8}) \(.*\)$/s.exec(name)?.[1];
}
