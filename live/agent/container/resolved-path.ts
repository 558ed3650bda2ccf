import { dirname, join, resolve, sep } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { type ProbedPathEntry, readLinkTarget, statPaths } from './path-probe.ts';

/** Linux's limit on symbolic links in one path. */
const MAX_LINKS = 40;
const STICKY = 0o1000;

/** A path with its links resolved. */
export interface ResolvedPath {
  path: string;
  /** Components of the path that a user other than root could replace. */
  replaceable: { path: string; isLink: boolean }[];
}

/** Follows the links of a path, and notes where users could redirect it. */
export async function resolveSymlinks(given: string, ms: number): Promise<ResolvedPath> {
  const replaceable: ResolvedPath['replaceable'] = [];
  let path = resolve(given);
  for (let links = 0; links <= MAX_LINKS; links++) {
    const names = path.split(sep).filter((name) => name !== '');
    const steps = [sep, ...names.map((_, at) => join(sep, ...names.slice(0, at + 1)))];
    const entries = await statPaths(steps, ms);
    const linkAt = entries.findIndex(({ kind }) => kind === 'link');
    const last = linkAt === -1 ? Math.min(entries.length, names.length) : linkAt;
    for (let at = 1; at <= last; at++)
      if (isReplaceable(entries[at], entries[at - 1]!))
        replaceable.push({ path: steps[at]!, isLink: at === linkAt });
    if (linkAt === -1) return { path, replaceable };
    const link = steps[linkAt]!;
    path = resolve(dirname(link), await readLinkTarget(link, ms), ...names.slice(linkAt));
  }
  throw new NbosError('kernel-failed', `${given} leads through more than ${MAX_LINKS} links`);
}

/** Whether a non-root user could replace the entry. Write ACLs show in the group bits. */
function isReplaceable(entry: ProbedPathEntry | undefined, parent: ProbedPathEntry): boolean {
  const isProtected = (parent.mode & STICKY) !== 0 && entry?.uid === 0;
  return parent.uid !== 0 || ((parent.mode & 0o022) !== 0 && !isProtected);
}

export function folderContains(folder: string, path: string): boolean {
  return join(path, sep).startsWith(join(folder, sep));
}
