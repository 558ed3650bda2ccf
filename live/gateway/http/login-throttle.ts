import { isIPv4 } from 'node:net';
import type { HttpLimits } from './limits.ts';

/**
 * Most client addresses whose wrong tokens are counted. Beyond that, the least recently seen
 * address is forgotten.
 */
const MAX_ADDRESSES = 10_000;
/** Secrets are truncated to this length: longer tokens cannot be guessed anyway. */
const SECRET_CHARS = 64;

interface Wrong {
  secrets: Set<string>;
  /** when the window for counting this address's wrong tokens ends, in ms since the epoch */
  until: number;
}

/**
 * Throttles token guessing by client address. A repeated wrong token counts only once, so a client
 * that retries with an old token is not throttled.
 */
export class LoginThrottle {
  readonly #limits: Pick<HttpLimits, 'guesses' | 'guessesMs'>;
  readonly #wrong = new Map<string, Wrong>();

  constructor(limits: Pick<HttpLimits, 'guesses' | 'guessesMs'>) {
    this.#limits = limits;
  }

  add(address: string, secret: string): void {
    const key = networkOf(address);
    const { guesses, guessesMs } = this.#limits;
    const now = Date.now();
    let wrong = this.#wrong.get(key);
    if (wrong === undefined || wrong.until <= now)
      wrong = { secrets: new Set(), until: now + guessesMs };
    if (wrong.secrets.size <= guesses) wrong.secrets.add(secret.slice(0, SECRET_CHARS));
    this.#wrong.delete(key);
    this.#wrong.set(key, wrong);
    if (this.#wrong.size <= MAX_ADDRESSES) return;
    const [oldest] = this.#wrong.keys();
    this.#wrong.delete(oldest!);
  }

  /** Seconds until this address may try again; 0 when it may now. */
  waitOf(address: string): number {
    const wrong = this.#wrong.get(networkOf(address));
    if (wrong === undefined || wrong.secrets.size <= this.#limits.guesses) return 0;
    return Math.max(0, Math.ceil((wrong.until - Date.now()) / 1000));
  }
}

/** Groups IPv6 addresses by their /64, because one client usually controls all of it. */
function networkOf(address: string): string {
  const plain = address.replace(/^::ffff:(?=\d+\.)/i, '').replace(/%.*$/, '');
  if (isIPv4(plain) || !plain.includes(':')) return plain;
  const [head = '', tail] = plain.split('::');
  const groups = head === '' ? [] : head.split(':');
  const missing = tail === undefined ? 0 : 8 - groups.length - tail.split(':').length;
  return [...groups, ...Array(Math.max(0, missing)).fill('0')].slice(0, 4).join(':');
}
