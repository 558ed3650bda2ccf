import { type GivenLimits, isReadForEachReplica, limitsOfHosts } from '../../../live/options.ts';
import { siteDefaults } from '../../../live/site-defaults.ts';

/**
 * The limits that apply unless the gateway sends a value. The gateway sends each newer default that
 * its site has adopted, so all other limits have their oldest default.
 */
const UNLESS_SENT = limitsOfHosts(siteDefaults('0.3.0').overrides);

/** The limits of a host that has joined: its own flags and site file, over the gateway's. */
export class HostLimits {
  /** the limits with which the agent started */
  readonly atStart: GivenLimits;
  readonly #own: GivenLimits;
  #current: GivenLimits;

  /** `stored` is what the gateway sent before this start. */
  constructor(own: GivenLimits, stored: GivenLimits = {}) {
    this.#own = own;
    this.atStart = { ...UNLESS_SENT, ...stored, ...own };
    this.#current = this.atStart;
  }

  /** the limits of a replica that is opened now */
  get current(): GivenLimits {
    return this.#current;
  }

  /** Takes the gateway's limits. Returns the names of changed ones that need a restart. */
  update(ofGateway: GivenLimits = {}): string[] {
    const before = this.#current;
    const now = { ...UNLESS_SENT, ...ofGateway, ...this.#own };
    this.#current = now;
    return Object.keys({ ...before, ...now })
      .filter((name) => now[name] !== before[name] && now[name] !== this.atStart[name])
      .filter((name) => !isReadForEachReplica(name));
  }
}
