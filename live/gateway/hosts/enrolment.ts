import pLimit from 'p-limit';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { sealKeyOf } from '../../stores/seal.ts';
import { SHARED_KEYS } from '../../wire/host-keys.ts';
import {
  endOfInvitation,
  hasTicket,
  type JoinAnswer,
  type JoinRequest,
  ticketOf,
} from '../../wire/invitation.ts';
import { type AllowList, allow, type KeyPair, revokedKeys } from '../../wire/keys.ts';

export interface EnrolmentOptions {
  keysFolder: string;
  /** the gateway's */
  keys: KeyPair;
  allowed: AllowList;
  /** most hosts */
  most: number;
  site: () => Record<string, unknown>;
  log: Logger;
}

const INVITE = "Run nbos invite on the gateway's machine.";
const ANOTHER_ID = 'Choose another id with --host';

/** Allows the keys of invited hosts, and tells them what a host must know. */
export class Enrolment {
  readonly #options: EnrolmentOptions;
  /** Of two hosts with one name, only the first gets it. */
  readonly #inTurn = pLimit(1);

  constructor(options: EnrolmentOptions) {
    this.#options = options;
  }

  /** @throws NbosError token-invalid, change-refused */
  async answer(request: JoinRequest): Promise<JoinAnswer> {
    const { keysFolder, keys, allowed, site } = this.#options;
    if (!hasTicket(keys, request)) {
      this.#checkInvitation(request.secret);
      await this.#inTurn(() => this.#allow(request));
    }
    if (allowed.keyOf(request.host) !== request.key) throw revoked(request.host);
    const others = [...allowed.names()].filter(([name]) => name !== request.host);
    return {
      gateway: keys.publicKey,
      hosts: Object.fromEntries(others),
      seal: await sealKeyOf(keysFolder),
      site: site(),
      ticket: ticketOf(keys, request),
    };
  }

  #checkInvitation(secret: string): void {
    const endsAt = endOfInvitation(this.#options.keys, secret);
    if (endsAt === undefined)
      throw new NbosError('token-invalid', "this invitation is not this gateway's", INVITE);
    if (endsAt > Date.now()) return;
    const when = new Date(endsAt).toISOString();
    throw new NbosError('token-invalid', `this invitation ended at ${when}`, INVITE);
  }

  async #allow({ host, key }: JoinRequest): Promise<void> {
    const { keysFolder, allowed, most, log } = this.#options;
    const known = allowed.names();
    if (known.get(host) === key) return;
    if (revokedKeys(keysFolder).includes(key)) throw revoked(host);
    if (host === SHARED_KEYS || host === 'gateway')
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
    known.delete(SHARED_KEYS);
    if (known.size >= most)
      throw new NbosError(
        'change-refused',
        `${known.size} hosts have keys already`,
        'Raise gateway.hosts in the site file, or remove a host with nbos hosts revoke.',
      );
    await allow(keysFolder, host, key);
    log.info({ host }, 'a host has joined by invitation');
  }
}

function revoked(host: string): NbosError {
  return new NbosError(
    'token-invalid',
    `the key of ${host} was revoked`,
    "To join anew, delete joined/ in the host's data directory and use a new invitation.",
  );
}
