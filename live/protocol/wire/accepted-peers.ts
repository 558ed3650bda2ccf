import { type HostKeys, SHARED_KEY_PAIR_NAME } from '../keys/host-keys.ts';
import type { KeyAuthorizer } from '../keys/zap-authentication.ts';
import type { HostAddress } from './messages.ts';

/**
 * The peers that a host accepts: those in its key file, and those that the gateway announces. The
 * gateway is authenticated by its key, so nobody else can announce hosts.
 */
export class AcceptedPeers implements KeyAuthorizer {
  readonly #names = new Map<string, string>();
  readonly #first: Record<string, string>;

  constructor({ hosts, host, pair }: HostKeys) {
    const own = host === '' ? { [SHARED_KEY_PAIR_NAME]: pair.publicKey } : {};
    this.#first = { ...hosts, ...own };
    this.learn([]);
  }

  /** Replaces the announced hosts, and removes the revoked keys. */
  learn(hosts: readonly HostAddress[], revoked: readonly string[] = []): void {
    this.#names.clear();
    const shared = this.#first[SHARED_KEY_PAIR_NAME];
    // Skip the key that several hosts share, because it cannot identify a host. Each host that uses
    // it states its own name.
    for (const { host, key } of hosts) if (key !== shared) this.#names.set(key, host);
    for (const [name, key] of Object.entries(this.#first)) this.#names.set(key, name);
    for (const key of revoked) this.#names.delete(key);
  }

  nameOf(publicKey: string): string | undefined {
    return this.#names.get(publicKey);
  }
}
