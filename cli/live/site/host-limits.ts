import { type GivenLimits, isReadForEachReplica } from '../../../live/options.ts';
import { isRemovedOption } from '../../../traces/files/removed-options.ts';

/** The limits of a host that has joined: its own flags and site file, over the gateway's. */
export class HostLimits {
  /** the limits with which the agent started */
  readonly atStart: GivenLimits;
  readonly #own: GivenLimits;
  #current: GivenLimits;

  /** `stored` is what the gateway sent before this start. */
  constructor(own: GivenLimits, stored: GivenLimits = {}) {
    this.#own = own;
    this.atStart = { ...stored, ...own };
    this.#current = this.atStart;
  }

  /** the limits of a replica that is opened now */
  get current(): GivenLimits {
    return this.#current;
  }

  /** Takes the gateway's limits. Returns the names of changed ones that need a restart. */
  update(ofGateway: GivenLimits = {}): string[] {
    const before = this.#current;
    const now = { ...ofGateway, ...this.#own };
    this.#current = now;
    return Object.keys({ ...before, ...now })
      .filter((name) => now[name] !== before[name] && now[name] !== this.atStart[name])
      .filter((name) => !isReadForEachReplica(name) && !isRemovedOption(name));
  }
}
