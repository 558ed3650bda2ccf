import leven from 'leven';

/** Edits between two words. Two letters that changed places count as one. */
function editDistance(a: string, b: string): number {
  const sorted = (word: string): string => [...word].sort().join('');
  const distance = leven(a, b);
  return distance === 2 && sorted(a) === sorted(b) ? 1 : distance;
}

/**
 * The entry of `words` that a mistyped `word` probably means. Undefined if every entry needs edits
 * to more than about a third of the characters.
 */
export function nearestWord(word: string, words: Iterable<string>): string | undefined {
  const plain = (text: string): string => text.toLowerCase().replaceAll(/[-_]/g, '');
  const typed = plain(word);
  let nearest: string | undefined;
  let min = Number.POSITIVE_INFINITY;
  for (const candidate of words) {
    const target = plain(candidate);
    const opening = typed.length >= 3 && target.startsWith(typed) ? 1 : Number.POSITIVE_INFINITY;
    const distance = Math.min(opening, editDistance(typed, target));
    const limit = Math.max(1, Math.ceil(Math.max(typed.length, target.length) / 3));
    if (distance <= limit && distance < min) {
      min = distance;
      nearest = candidate;
    }
  }
  return nearest;
}

/**
 * The hint for an error about an unknown word. Suggests the most similar valid word; if none is
 * close, returns `seeAlso` or lists all valid words.
 */
export function didYouMeanHint(word: string, words: readonly string[], seeAlso = ''): string {
  const nearest = nearestWord(word, words);
  if (nearest !== undefined) return `Did you mean ${nearest}?`;
  return seeAlso || `It can be one of: ${words.join(', ')}.`;
}
