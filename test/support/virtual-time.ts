import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import { suite } from 'uvu';

/** Noon of a day in 2030, so that no run depends on the day it is made. */
const EPOCH_MS = 1_900_000_000_000 - (1_900_000_000_000 % 86_400_000) + 43_200_000;

/** Heartbeats would keep a test that waits in vain running for ever. */
const MAX_TIMERS = 100_000;

class Timer {
  at = 0;
  isCleared = false;
  readonly act: () => void;
  /** 0 for a timer that fires once */
  readonly everyMs: number;

  constructor(act: () => void, everyMs: number) {
    this.act = act;
    this.everyMs = everyMs;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}

class Clock {
  now = 0;
  /** The next timer is the last. Of those with the same moment, the oldest fires first. */
  readonly #due: Timer[] = [];

  add(timer: Timer, ms: number): Timer {
    timer.at = this.now + ms;
    const due = this.#due;
    let [low, high] = [0, due.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (due[middle]!.at > timer.at) low = middle + 1;
      else high = middle;
    }
    due.splice(low, 0, timer);
    return timer;
  }

  /** Fires the next timer; false when there is none. */
  advance(): boolean {
    let timer = this.#due.pop();
    while (timer?.isCleared) timer = this.#due.pop();
    if (timer === undefined) return false;
    this.now = timer.at;
    if (timer.everyMs > 0) this.add(timer, timer.everyMs);
    timer.act();
    return true;
  }
}

/** Node's timers and clocks, as `clock` has them: the object, the member, its replacement. */
function replacements(clock: Clock): [object, string, unknown][] {
  const whole = (ms = 1): number => Math.max(1, Math.ceil(ms));
  const after = (ms: number, act: () => void, everyMs = 0) =>
    clock.add(new Timer(act, everyMs), ms);
  const clear = (timer?: Timer): void => {
    if (timer !== undefined) timer.isCleared = true;
  };
  const sleep = (ms: number, value: unknown, { signal }: { signal?: AbortSignal } = {}) =>
    new Promise((resolve, reject) =>
      after(whole(ms), () => (signal?.aborted ? reject(signal.reason) : resolve(value))),
    );
  const timeout = (ms: number): AbortSignal => {
    const controller = new AbortController();
    after(whole(ms), () => controller.abort());
    return controller.signal;
  };
  return [
    [AbortSignal, 'timeout', timeout],
    [globalThis, 'setTimeout', (act: () => void, ms?: number) => after(whole(ms), act)],
    [globalThis, 'setInterval', (act: () => void, ms: number) => after(whole(ms), act, whole(ms))],
    [globalThis, 'setImmediate', (act: () => void) => after(0, act)],
    [globalThis, 'clearTimeout', clear],
    [globalThis, 'clearInterval', clear],
    [timers, 'setTimeout', sleep],
    [Date, 'now', () => EPOCH_MS + clock.now],
    [performance, 'now', () => clock.now],
  ];
}

/**
 * Runs `body` with timers and clocks that jump to the next timer whenever nothing else is left to
 * do. The same body then does the same things in the same order. It must not wait for real I/O.
 * Timers that it leaves behind never fire.
 */
export async function inVirtualTime<T>(body: () => Promise<T>): Promise<T> {
  const clock = new Clock();
  const replaced = replacements(clock).map(([owner, name, own]) => {
    const real: unknown = Reflect.get(owner, name);
    Reflect.set(owner, name, own);
    return () => Reflect.set(owner, name, real);
  });
  syncBuiltinESMExports();
  try {
    let isOver = false;
    const result = body().finally(() => {
      isOver = true;
    });
    result.catch(() => undefined);
    for (let fired = 0; ; fired++) {
      // A tick that a microtask asks for comes after all microtasks.
      await Promise.resolve();
      await new Promise((resolve) => process.nextTick(resolve));
      if (isOver) return await result;
      if (fired > MAX_TIMERS)
        throw new Error(`the test has not ended after ${fired} timers and ${clock.now} virtual ms`);
      if (!clock.advance()) throw new Error('the test waits, and no timer is left to wake it');
    }
  } finally {
    for (const restore of replaced) restore();
    syncBuiltinESMExports();
  }
}

const REAL_NOW = Date.now;

export function isTimeVirtual(): boolean {
  return Date.now !== REAL_NOW;
}

type Body = () => unknown;

/** As uvu's `suite`, but each test runs in virtual time together with its hooks. */
export function virtualSuite(name = '') {
  const real = suite(name);
  const hooks: { before?: Body; after?: Body } = {};
  const test = (title: string, body: Body): void =>
    real(title, () =>
      inVirtualTime(async () => {
        await hooks.before?.();
        try {
          await body();
        } finally {
          await hooks.after?.();
        }
      }),
    );
  return Object.assign(test, {
    before: { each: (before: Body) => void Object.assign(hooks, { before }) },
    after: { each: (after: Body) => void Object.assign(hooks, { after }) },
    run: real.run,
  });
}
