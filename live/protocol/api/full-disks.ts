/** A disk of the site that is full or nearly so. Hosts report their own disks. */
export interface FullDisk {
  disk: 'gateway' | 'workspace';
  freeBytes: number;
}

const ADVICE = {
  gateway: 'When it is full, jobs wait and no token can be made. Make room in the data directory.',
  workspace: 'When it is full, no notebook can be saved. Delete files, and empty the trash.',
};

export function fullDiskText({ disk, freeBytes }: FullDisk): { what: string; advice: string } {
  const what = `The ${disk}'s disk has ${Math.floor(freeBytes / 1e6)} MB free.`;
  return { what, advice: ADVICE[disk] };
}
