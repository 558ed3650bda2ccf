import { jobIdOf } from '../live/api/job-name.ts';

const COLOURS = 8;

/** Colour index by notebook id. A new notebook gets the least used colour. */
const given = new Map<string, number>();

/** Returns the CSS class of a notebook's colour, which stays the same while the page is open. */
export function colourOf(id: string): string {
  let colour = given.get(id);
  if (colour === undefined) {
    const uses = new Array<number>(COLOURS).fill(0);
    for (const each of given.values()) uses[each]!++;
    colour = uses.indexOf(Math.min(...uses));
    given.set(id, colour);
  }
  return `colour${colour}`;
}

/** Assigns each notebook a two-character label, unique where the names allow. Keyed by id. */
export function lettersOf(notebooks: readonly { id: string; name: string }[]): Map<string, string> {
  const taken = new Set<string>();
  const pairs = notebooks.map(({ id, name }) => {
    const choices = choicesFor(name);
    const letters = choices.find((each) => !taken.has(each)) ?? choices[0]!;
    taken.add(letters);
    return [id, letters] as const;
  });
  return new Map(pairs);
}

/**
 * Candidate two-character labels for a notebook, best first. Digits are preferred, because names
 * such as s058 and Untitled12 differ mainly in their numbers.
 */
function choicesFor(name: string): string[] {
  const job = jobIdOf(name);
  const file = name
    .split('/')
    .at(-1)!
    .replace(/\.ipynb$/, '');
  const [first = '', ...rest] = file.match(/[\p{L}\p{N}]/gu) ?? [];
  const number = /\d+/.exec(file)?.[0];
  return [
    ...(job === undefined ? [] : [job.slice(0, 2)]),
    number === undefined ? first + (rest[0] ?? '') : (first + number).slice(-2),
    ...[...rest.toReversed(), ...'23456789'].map((each) => first + each),
  ];
}
