/** Characters of the longest JSON text that was parsed or written in one call during the work. */
export async function longestJsonDuring(work: () => Promise<void>): Promise<number> {
  const { parse, stringify } = JSON;
  let longest = 0;
  const measured = (text: string): string => {
    longest = Math.max(longest, text?.length ?? 0);
    return text;
  };
  JSON.parse = (text, reviver) => parse(measured(text), reviver);
  JSON.stringify = (...given: unknown[]) => measured(Reflect.apply(stringify, JSON, given));
  await work().finally(() => Object.assign(JSON, { parse, stringify }));
  return longest;
}
