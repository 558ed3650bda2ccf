/** An SVG path with a horizontal segment for each stretch of consecutive `letter`s in `letters`. */
export function runsOf(letters: string, letter: string): string {
  let path = '';
  for (let at = letters.indexOf(letter); at !== -1; ) {
    let end = at;
    while (letters[end] === letter) end++;
    path += `M${at} .5h${end - at}`;
    at = letters.indexOf(letter, end);
  }
  return path;
}
