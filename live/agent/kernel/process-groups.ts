import { readdirSync, readFileSync } from 'node:fs';

/** A program that keeps starting new sessions must not keep the agent busy. */
const MOST_ROUNDS = 5;

export function signalGroup(group: number, name: NodeJS.Signals): void {
  try {
    process.kill(-group, name);
  } catch {
    // The group has no process left.
  }
}

/**
 * Stops the process group of `leader` and the groups of its descendants, and returns them all.
 * IPython runs each `!command` in a session of its own. Without /proc only the first group stops.
 */
export function stopGroups(leader: number): ReadonlySet<number> {
  const stopped = new Set<number>();
  let found = [leader];
  for (let round = 0; round < MOST_ROUNDS && found.length > 0; round++) {
    for (const group of found) {
      signalGroup(group, 'SIGSTOP');
      stopped.add(group);
    }
    found = groupsBelow(stopped).filter((group) => !stopped.has(group));
  }
  return stopped;
}

/** The groups of all processes whose parent is in one of `groups`. */
function groupsBelow(groups: ReadonlySet<number>): number[] {
  const all = new Map<number, { parent: number; group: number }>();
  for (const name of orElse(() => readdirSync('/proc'), []).filter((each) => /^\d+$/.test(each))) {
    const line = orElse(() => readFileSync(`/proc/${name}/stat`, 'utf8'), '');
    // The program name, in parentheses, may itself contain spaces and parentheses.
    const [, parent, group] = line.slice(line.lastIndexOf(')') + 2).split(' ', 3);
    if (Number(group) > 1) all.set(Number(name), { parent: Number(parent), group: Number(group) });
  }
  return [...all.values()]
    .filter(({ parent }) => groups.has(all.get(parent)?.group ?? 0))
    .map(({ group }) => group);
}

function orElse<T>(read: () => T, instead: T): T {
  try {
    return read();
  } catch {
    return instead;
  }
}
