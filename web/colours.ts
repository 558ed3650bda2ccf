const COLOURS = 8;

/** Colours by id of a notebook: the one that the fewest others have. */
const given = new Map<string, number>();

/** The same notebook has the same colour everywhere, for as long as the page is open. */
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

/** Two characters for each notebook by its id, different ones as far as the names allow. */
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

/** Names such as s058 and Untitled12 differ in their numbers, most others at the beginning. */
function choicesFor(name: string): string[] {
  const file = name
    .split('/')
    .at(-1)!
    .replace(/\.ipynb$/, '');
  const [first = '', ...rest] = file.match(/[\p{L}\p{N}]/gu) ?? [];
  const number = /\d+/.exec(file)?.[0];
  return [
    number === undefined ? first + (rest[0] ?? '') : (first + number).slice(-2),
    ...[...rest.toReversed(), ...'23456789'].map((each) => first + each),
  ];
}
