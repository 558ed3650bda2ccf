/**
 * Builds the SVG path for one state of a session's timeline. `letters` has one state code per time
 * slot, and the path has a horizontal segment wherever that code is `letter`.
 */
export function timelinePathOf(letters: string, letter: string): string {
  let path = '';
  for (let at = letters.indexOf(letter); at !== -1;) {
    let end = at;
    while (letters[end] === letter) end++;
    path += `M${at} .5h${end - at}`;
    at = letters.indexOf(letter, end);
  }
  return path;
}
