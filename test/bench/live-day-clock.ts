/**
 * Importing this file replaces the clocks and global timers of the process: time then passes in
 * `advance` only. Unlike the mock timers of node:test, these timers can be counted and refreshed.
 */
const [startedAt, origin] = [Date.now(), Math.ceil(performance.now())];
let nowMs = 0;

/** Timers that are set, and have neither fired nor been cleared. */
export const timers = new Set<Timer>();

class Timer {
  dueMs = 0;
  readonly act: () => void;
  readonly ms: number;
  readonly repeats: boolean;

  constructor(act: () => void, ms: number, repeats: boolean) {
    this.act = act;
    this.ms = Math.max(1, ms);
    this.repeats = repeats;
    this.refresh();
  }

  refresh(): this {
    this.dueMs = nowMs + this.ms;
    timers.add(this);
    return this;
  }

  unref(): this {
    return this;
  }
}

/** Returns how many timers fired. An interval shorter than `ms` fires once, as after a pause. */
export function advance(ms: number): number {
  nowMs += ms;
  let fired = 0;
  for (const timer of timers) {
    if (timer.dueMs > nowMs) continue;
    if (timer.repeats) timer.refresh();
    else timers.delete(timer);
    timer.act();
    fired++;
  }
  return fired;
}

function setter(repeats: boolean) {
  return (act: (...values: unknown[]) => void, ms = 0, ...values: unknown[]): Timer =>
    new Timer(() => act(...values), ms, repeats);
}

const clear = (timer: Timer): boolean => timers.delete(timer);
Object.assign(globalThis, { setTimeout: setter(false), setInterval: setter(true) });
Object.assign(globalThis, { clearTimeout: clear, clearInterval: clear });
Date.now = () => startedAt + nowMs;
performance.now = () => origin + nowMs;
