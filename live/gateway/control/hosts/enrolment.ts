import pLimit from 'p-limit';
import type { Logger } from 'pino';
import { NbosError } from '../../../../core/errors.ts';
import { SHARED_KEY_PAIR_NAME } from '../../../protocol/keys/host-keys.ts';
import {
  certificateProof,
  hasRejoinTicket,
  invitationExpiry,
  type JoinAnswer,
  type JoinRequest,
  keyRevokedError,
  signRejoinTicket,
} from '../../../protocol/keys/invitation.ts';
import { InvitationList } from '../../../protocol/keys/invitation-list.ts';
import {
  type AllowList,
  allowKey,
  type KeyPair,
  replaceKey,
  revokedKeys,
} from '../../../protocol/keys/keys.ts';
import { loadEncryptionKey } from '../../../protocol/keys/store-encryption.ts';
import type { MachineRentals } from './rentals.ts';

export interface HostEnrollerOptions {
  keysFolder: string;
  /** the gateway's key pair */
  keys: KeyPair;
  allowed: AllowList;
  /** largest number of hosts whose keys may be on the allow list */
  max: number;
  site: () => Record<string, unknown>;
  rentals?: Pick<MachineRentals, 'hasInvited' | 'claim'> | undefined;
  log: Logger;
}

const INVITE = "Run nbos invite on the gateway's machine.";
const ANOTHER_ID = 'Choose another id with --host (for nbos install: --join ID)';

/** Enrols invited hosts: adds their keys to the allow list, and returns their configuration. */
export class HostEnroller {
  readonly #options: HostEnrollerOptions;
  readonly #invitations: InvitationList;
  /** Serializes joins, so that of two hosts with the same id only the first gets it. */
  readonly #queue = pLimit(1);

  constructor(options: HostEnrollerOptions) {
    this.#options = options;
    this.#invitations = new InvitationList(options.keysFolder);
    this.#invitations.makeFolder();
  }

  /**
   * Proves to a joining host that a TLS certificate that the host does not know belongs to this
   * gateway. `pin` is the SHA-256 of the certificate's public key.
   */
  proofOf(pin: string, request: JoinRequest): string {
    return certificateProof(
      signRejoinTicket(this.#options.keys, request),
      pin,
      request.challenge ?? '',
    );
  }

  /**
   * Admits a host that asks to join, and returns the keys and site settings that it needs.
   * @throws NbosError token-invalid, change-refused
   */
  async answer(request: JoinRequest): Promise<JoinAnswer> {
    const { keysFolder, keys, allowed, site } = this.#options;
    if (!hasRejoinTicket(keys, request)) await this.#queue(() => this.#allow(request));
    if (allowed.keyOf(request.host) !== request.key) throw keyRevokedError(request.host);
    const others = [...allowed.names()].filter(([name]) => name !== request.host);
    return {
      gateway: keys.publicKey,
      hosts: Object.fromEntries(others),
      seal: await loadEncryptionKey(keysFolder),
      site: site(),
      ticket: signRejoinTicket(keys, request),
    };
  }

  #checkInvitation(secret: string): void {
    const endsAt = invitationExpiry(this.#options.keys, secret);
    if (endsAt === undefined)
      throw new NbosError('token-invalid', "this invitation is not this gateway's", INVITE);
    const when = new Date(endsAt).toISOString();
    if (endsAt <= Date.now())
      throw new NbosError('token-invalid', `this invitation expired at ${when}`, INVITE);
    if (this.#invitations.has(secret)) return;
    const why = 'this invitation was withdrawn, or is older than the revocation of a host';
    throw new NbosError('token-invalid', why, INVITE);
  }

  async #allow({ host, key, secret }: JoinRequest): Promise<void> {
    const { keysFolder, allowed, max, log, rentals } = this.#options;
    const isOneTime = rentals?.hasInvited(host, secret) === true;
    if (!isOneTime) this.#checkInvitation(secret);
    const known = allowed.names();
    if (revokedKeys(keysFolder).includes(key)) throw keyRevokedError(host);
    // A rented machine has a fresh disk, and so another key than the last one with its id.
    if ((allowed.nameOf(key) ?? host) === host && rentals?.claim(host, key)) {
      await replaceKey(keysFolder, host, key);
      log.info({ host }, 'a rented machine has joined');
      return;
    }
    if (isOneTime)
      throw new NbosError(
        'token-invalid',
        'this invitation was used, or this key is that of another host',
        'Each rented machine needs a data directory of its own.',
      );
    if (known.get(host) === key) return;
    if (host === SHARED_KEY_PAIR_NAME || host === 'gateway')
      throw new NbosError('change-refused', `${host} cannot be the id of a host`, `${ANOTHER_ID}.`);
    const holder = known.has(host) ? host : allowed.nameOf(key);
    if (holder !== undefined)
      throw new NbosError(
        'change-refused',
        holder === host
          ? `another machine has joined as ${host}`
          : `this machine has joined as ${holder}`,
        `${holder === host ? ANOTHER_ID : 'Leave --host out'}, or free the id: nbos hosts revoke ${holder}.`,
      );
    known.delete(SHARED_KEY_PAIR_NAME);
    if (known.size >= max)
      throw new NbosError(
        'change-refused',
        `${known.size} hosts have keys already`,
        'Raise gateway.hosts in the site file, or remove a host with nbos hosts remove.',
      );
    await allowKey(keysFolder, host, key);
    log.info({ host }, 'a host has joined by invitation');
  }
}
