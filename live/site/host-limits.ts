import { isRemovedOption } from '../../util/config/removed-options.ts';
import { isPerReplicaOption, type LimitOverrides } from '../options.ts';

/** The limits of a host that has joined: its own flags and site file, over the gateway's. */
export class JoinedHostLimits {
  /** the limits with which the agent started */
  readonly atStart: LimitOverrides;
  readonly #own: LimitOverrides;
  #current: LimitOverrides;

  /** `stored` is what the gateway sent before this start. */
  constructor(own: LimitOverrides, stored: LimitOverrides = {}) {
    this.#own = own;
    this.atStart = { ...stored, ...own };
    this.#current = this.atStart;
  }

  /** the limits of a replica that is opened now */
  get current(): LimitOverrides {
    return this.#current;
  }

  /** Takes the gateway's limits. Returns the names of changed ones that need a restart. */
  update(ofGateway: LimitOverrides = {}): string[] {
    const before = this.#current;
    const now = { ...ofGateway, ...this.#own };
    this.#current = now;
    return Object.keys({ ...before, ...now })
      .filter((name) => now[name] !== before[name] && now[name] !== this.atStart[name])
      .filter((name) => !isPerReplicaOption(name) && !isRemovedOption(name));
  }
}
