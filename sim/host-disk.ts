interface Write {
  readonly session: number;
  readonly startAt: number;
  /** the time that the rest of the write would take with the disk to itself */
  leftMs: number;
}

/** The disk of one host, whose bandwidth is divided equally among the saves in progress. */
export class HostDisk {
  #writes: Write[] = [];
  #now = 0;

  /**
   * Schedules a save of the session. A kernel finishes the save that it has begun and then writes
   * only its newest state, so any other save of the session is dropped.
   */
  write(session: number, startAt: number, ms: number): void {
    const own = this.#writes.filter((each) => each.session === session);
    const begun = own.find((each) => each.startAt <= this.#now);
    if (own.length > 0)
      this.#writes = this.#writes.filter((each) => each.session !== session || each === begun);
    this.#writes.push({ session, startAt, leftMs: ms });
  }

  /** Drops the session's saves that have not begun by `now`. */
  cancel(session: number, now: number): void {
    this.#writes = this.#writes.filter((each) => each.session !== session || each.startAt <= now);
  }

  advance(now: number): void {
    while (this.#now < now) this.#step(now);
  }

  /** When the session's saves will be done, unless more saves are scheduled meanwhile. */
  doneAt(session: number): number {
    const future = new HostDisk();
    future.#writes = this.#writes.map((each) => ({ ...each }));
    future.#now = this.#now;
    while (future.#writes.some((each) => each.session === session)) future.#step(Infinity);
    return Math.round(future.#now);
  }

  /** Advances until a write begins or ends, but not beyond `limit`. */
  #step(limit: number): void {
    const from = this.#now;
    let active = 0;
    let shortestMs = Infinity;
    let to = limit;
    for (const { startAt, leftMs } of this.#writes) {
      if (startAt > from) to = Math.min(to, startAt);
      else {
        active++;
        shortestMs = Math.min(shortestMs, leftMs);
      }
    }
    const endsOne = active > 0 && from + shortestMs * active <= to;
    this.#now = endsOne ? from + shortestMs * active : to;
    const doneMs = endsOne ? shortestMs : (to - from) / active;
    for (const write of this.#writes) if (write.startAt <= from) write.leftMs -= doneMs;
    if (endsOne)
      this.#writes = this.#writes.filter((each) => each.leftMs > 0 || each.startAt > from);
  }
}
