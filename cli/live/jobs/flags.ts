import { readFileSync } from 'node:fs';
import { NbosError } from '../../../core/errors.ts';
import { getString, getStrings, type ParsedArguments } from '../../arguments.ts';

const MB_PER_UNIT: Readonly<Record<string, number>> = { M: 1, G: 2 ** 10, T: 2 ** 20 };
const NUMBER = /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i;
const CONSTANTS: Readonly<Record<string, string>> = { true: 'True', false: 'False', null: 'None' };
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|[\w.+-]+|\S/g;

type Named = Record<string, string>;

export function parseMemoryFlag(given: ParsedArguments): number | undefined {
  const text = getString(given, 'memory');
  if (text === undefined) return undefined;
  const [, amount, unit = ''] = /^(\d+(?:\.\d+)?) ?([MGT])I?B?$/.exec(text.toUpperCase()) ?? [];
  if (Number(amount) > 0) return Math.ceil(Number(amount) * MB_PER_UNIT[unit]!);
  throw new NbosError('usage', `--memory: expected a size such as 500M or 16G, found "${text}"`);
}

export function parseEnvFlags(given: ParsedArguments): Named | undefined {
  const pairs = getStrings(given, 'env').map((word) => {
    const [name = '', ...rest] = word.split('=');
    const value = rest.length > 0 ? rest.join('=') : process.env[name];
    if (value !== undefined) return [name, value];
    const hint = `Export it, or write --env ${name}=VALUE. --environment chooses the packages.`;
    throw new NbosError('usage', `--env ${name}: this shell has no such variable`, hint);
  });
  return pairs.length > 0 ? Object.fromEntries(pairs) : undefined;
}

/** A notebook's parameters as Python literals. Flags override the file. */
export function parseNotebookParameters(given: ParsedArguments): Named | undefined {
  const pairsOf = (flag: string, literal: (text: string) => string): string[][] =>
    getStrings(given, flag).flatMap((word, at, all) =>
      at % 2 ? [[all[at - 1]!, literal(word)]] : [],
    );
  const pairs = [
    ...getStrings(given, 'parameters-file').flatMap(parametersIn),
    ...pairsOf('parameter', literalOf),
    ...pairsOf('parameter-raw', JSON.stringify),
  ];
  return pairs.length > 0 ? Object.fromEntries(pairs) : undefined;
}

function literalOf(text: string): string {
  if (NUMBER.test(text)) return text.replace(/^([+-]?)0+(?=\d)/, '$1');
  return Object.values(CONSTANTS).includes(text) ? text : JSON.stringify(text);
}

/** Translates JSON token by token, because parsing would turn 1.0 into 1, and round long seeds. */
function parametersIn(path: string): string[][] {
  let tokens: string[];
  try {
    const text = readFileSync(path, 'utf8');
    JSON.parse(text);
    tokens = text.match(JSON_TOKEN)!;
    if (tokens[0] !== '{') throw new NbosError('usage', 'it has no object');
  } catch (error) {
    const message = `--parameters-file ${path}: ${(error as Error).message}`;
    throw new NbosError('usage', message, 'Expected JSON such as {"lr": 0.1, "layers": [64, 32]}.');
  }
  const members: string[][] = [];
  let depth = 0;
  for (const token of tokens.slice(0, -1)) {
    const python = token[0] === '"' ? JSON.stringify(JSON.parse(token)) : CONSTANTS[token];
    if (depth === 0 || (depth === 1 && token === ',')) members.push([]);
    else members.at(-1)!.push(python ?? token);
    depth += Number('[{'.includes(token)) - Number(']}'.includes(token));
  }
  return members.flatMap(([name, , ...value]) =>
    name ? [[JSON.parse(name), value.join('')]] : [],
  );
}
