import { randomInt, randomUUID } from 'node:crypto';
import { join } from 'node:path';
import pLimit from 'p-limit';
import { NbosError } from '../../../core/errors.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { loadOrCreateKeyPair } from '../../protocol/keys/keys.ts';
import type { AgentLinks } from '../../protocol/wire/agent-links.ts';
import {
  type GatewayStateVersion,
  isNewer,
  type LeadershipRequest,
  type LeaderVoteAnswer,
  NO_STATE_VERSION,
  type SealedGatewayState,
  STANDBY_HEADER,
} from '../../protocol/wire/gateway-leadership.ts';
import { ConditionWaiters } from '../condition-waiters.ts';
import { HttpError, unavailableError } from '../http/responses.ts';
import { applySharedFiles, GatewayStateCipher, readSharedFiles } from './replicated-state-files.ts';
import { StandbyGateway, type StandbyOptions } from './standby.ts';
import { VoterPromiseTracker } from './voter-promises.ts';

/** Settings of the leader election between two gateways. */
export interface LeaderElectionOptions extends Pick<StandbyOptions, 'data' | 'log'> {
  /** ids of the hosts that elect the leading gateway and store its state */
  voters: readonly string[];
  /** URL of the other gateway, if known */
  other: string | undefined;
  /** how long a voting host's promise to accept this gateway as leader (its lease) lasts */
  followMs: number;
  /** Reports a change of leadership to the operator. */
  notify(text: string): void;
  /** Called when this gateway becomes the leader. */
  onLead?(): void;
}

/** The part of AgentLinks used here. The links are recreated each time the gateway starts. */
export type ElectionLinks = Pick<AgentLinks, 'hosts' | 'request' | 'close'>;

/** What a gateway gets when it is elected leader. */
export interface LeadershipGrant {
  /** ids of the connected hosts */
  hosts: string[];
  /** Resolves when this gateway has lost leadership and its links are closed. */
  lost: Promise<NbosError>;
}

/** How many times per `followMs` the gateway asks the voting hosts to renew its leader lease. */
const ASKS = 20;
/** The silence after a failed campaign, in leader leases. It lets hosts try the other gateway. */
const REST_LEASES = 2;
/**
 * Interval at which the leading gateway copies changed state files to the voting hosts. This covers
 * the changes that no HTTP request caused.
 */
const KEEP_MS = 2_000;

/**
 * Leader election between two gateways. A gateway leads while a majority of the voters follow it.
 * The voters also store the state that hosts do not report, so that the standby can take over.
 */
export class LeaderElection {
  readonly #options: LeaderElectionOptions;
  readonly #voters: VoterPromiseTracker;
  readonly #refusal: HttpError;
  /** identifies this process to the voters */
  readonly #by = randomUUID();
  readonly #timers: NodeJS.Timeout[];
  #links: ElectionLinks | undefined;
  #seal: GatewayStateCipher | undefined;
  /** each host's latest answer to the request to accept this gateway as leader */
  readonly #answers = new Map<string, LeaderVoteAnswer>();
  readonly #waiters = new ConditionWaiters();
  readonly #sending = new Set<string>();
  #state: SealedGatewayState = { ...NO_STATE_VERSION, sealed: '' };
  /** JSON of the gateway's state files, as a majority of the voting hosts last stored them */
  #text = '';
  readonly #keepQueue = pLimit(1);
  #nextKeep: Promise<void> | undefined;
  #lose: ((why: NbosError) => void) | undefined;
  /**
   * performance.now() until which this gateway, while it is not the leader, asks hosts for votes
   */
  #campaignUntil = 0;
  #isClosed = false;

  constructor(options: LeaderElectionOptions) {
    this.#options = options;
    const { voters, followMs, other, log } = options;
    this.#voters = new VoterPromiseTracker(voters, followMs);
    const where = other === undefined ? 'The other one serves' : `The other one serves at ${other}`;
    const why = `This gateway stands by. ${where}, or this one will in a moment`;
    this.#refusal = new HttpError(503, why, {
      headers: { 'retry-after': '1', [STANDBY_HEADER]: 'yes' },
    });
    const keep = (): void => {
      if (this.#lose !== undefined)
        runInBackground(log, 'changes are on this machine only', this.keep());
    };
    this.#timers = [setInterval(() => this.#poll(), followMs / ASKS), setInterval(keep, KEEP_MS)];
  }

  /**
   * Stands by until this gateway is elected and has the shared state in its data directory.
   * @throws NbosError port-taken, key-invalid, interrupted
   */
  async gained(at: Pick<StandbyOptions, 'endpoint' | 'http'>): Promise<LeadershipGrant> {
    const { data, log, notify } = this.#options;
    const keys = await loadOrCreateKeyPair(join(data, 'keys'), 'gateway');
    this.#seal = new GatewayStateCipher(keys);
    const standby = await StandbyGateway.open({
      ...at,
      data,
      keys,
      log,
      onHello: () => this.#campaign(),
      refusal: this.#refusal,
    });
    this.#links = standby.links;
    notify('standing by until most voters follow this gateway');
    try {
      do await this.#waiters.until(() => this.#isClosed || this.#voters.isMajority);
      while (!(await this.#takesOver()));
      const lost = new Promise<NbosError>((resolve) => {
        this.#lose = resolve;
      });
      notify('this gateway leads');
      this.#options.onLead?.();
      return { hosts: standby.links.hosts(), lost };
    } finally {
      this.#links = undefined;
      await standby.close();
    }
  }

  /**
   * Continues renewing the leader lease over the serving gateway's connections to hosts, which
   * replace those used while standing by.
   */
  serves(links: ElectionLinks): void {
    this.#links = links;
  }

  get leads(): boolean {
    return this.#lose !== undefined && this.#voters.isMajority;
  }

  /** @throws HttpError 503 unless this gateway leads */
  check(): void {
    if (!this.leads) throw this.#refusal;
  }

  /**
   * Replicates the shared state. Resolves once a majority of voters has all changes so far.
   * @throws HttpError 503 if no majority stores it
   */
  keep(): Promise<void> {
    this.#nextKeep ??= this.#keepQueue(() => {
      this.#nextKeep = undefined;
      return this.#keepNow();
    });
    return this.#nextKeep;
  }

  close(): void {
    this.#isClosed = true;
    this.#waiters.changed();
    for (const timer of this.#timers) clearInterval(timer);
  }

  #poll(): void {
    const [links, lose] = [this.#links, this.#lose];
    if (lose !== undefined && !this.#voters.isMajority) {
      this.#lose = undefined;
      links?.close();
      lose(new NbosError('no-quorum', 'most voters do not follow this gateway any more'));
    } else if (links !== undefined) {
      if (lose === undefined && this.#isCampaignDue(links)) this.#campaign();
      if (lose !== undefined || performance.now() < this.#campaignUntil)
        for (const host of links.hosts()) void this.#ask(host, links);
    }
  }

  /** Asks for votes for a random time only, so that a split vote cannot last for ever. */
  #campaign(): void {
    const { followMs } = this.#options;
    this.#campaignUntil = performance.now() + followMs + randomInt(Math.ceil(followMs));
  }

  /**
   * Whether most voters have stayed connected through the rest after a failed campaign. They have
   * no other gateway to try, and so will send no new hello that would start the next campaign.
   */
  #isCampaignDue(links: ElectionLinks): boolean {
    if (performance.now() < this.#campaignUntil + REST_LEASES * this.#options.followMs)
      return false;
    return this.#voters.isMost(links.hosts().filter((host) => this.#voters.includes(host)).length);
  }

  async #ask(host: string, links: ElectionLinks): Promise<void> {
    const { followMs: forMs } = this.#options;
    const askedAt = performance.now();
    try {
      const request = { t: 'follow', by: this.#by, forMs } as const;
      const answer = await links.request(host, request, forMs);
      const { follows, kept } = answer;
      this.#answers.set(host, answer);
      this.#voters.answered(host, follows, askedAt);
      this.#waiters.changed();
      if (follows && this.#lose !== undefined) await this.#bringUpToDate(host, kept, links);
    } catch {
      // Ignore a failed request: the next poll asks this host for its vote again.
    }
  }

  /** Sends the current state to a voter that missed a change. */
  async #bringUpToDate(
    host: string,
    kept: GatewayStateVersion,
    links: ElectionLinks,
  ): Promise<void> {
    if (!this.#voters.includes(host) || !isNewer(this.#state, kept)) return;
    if (this.#sending.has(host)) return;
    this.#sending.add(host);
    await links
      .request(host, { t: 'keep-state', ...this.#state })
      .finally(() => this.#sending.delete(host));
  }

  /** Claims a new term and loads the newest state. Returns false if that must be tried again. */
  async #takesOver(): Promise<boolean> {
    if (this.#isClosed) throw new NbosError('interrupted', 'the gateway was closed');
    const { data, log } = this.#options;
    const followers = this.#voters.followers();
    if (!this.#voters.isMost(followers.length)) return false;
    const answerOf = (host: string): LeaderVoteAnswer => this.#answers.get(host)!;
    const newest = followers.reduce((a, b) =>
      isNewer(answerOf(b).kept, answerOf(a).kept) ? b : a,
    );
    const terms = followers.map((host) => answerOf(host).claimed);
    const term = 1 + Math.max(this.#state.term, ...terms);
    this.#state = { term, change: 0, sealed: '' };
    try {
      await this.#toVoters({ t: 'claim-term', term });
      if (isNewer(answerOf(newest).kept, NO_STATE_VERSION)) {
        const state = await this.#links!.request(newest, { t: 'kept-state' });
        await applySharedFiles(data, this.#seal!.open(state!));
      }
      this.#text = '';
      await this.#keepNow();
      log.info({ term, from: newest }, 'this gateway leads');
      return true;
    } catch (error) {
      if (error instanceof NbosError && error.code === 'key-invalid') throw error;
      log.warn({ err: error }, 'the gateway could not take over yet');
      this.#voters.forget();
      return false;
    }
  }

  async #keepNow(): Promise<void> {
    const files = await readSharedFiles(this.#options.data);
    const text = JSON.stringify(files);
    if (text === this.#text) return;
    const { term, change } = this.#state;
    this.#state = this.#seal!.close({ term, change: change + 1 }, files);
    await this.#toVoters({ t: 'keep-state', ...this.#state });
    this.#text = text;
  }

  /**
   * Sends a request to the voters, and resolves once a majority has succeeded.
   * @throws HttpError 503
   */
  #toVoters(request: LeadershipRequest): Promise<void> {
    const links = this.#links;
    const voters = links?.hosts().filter((host) => this.#voters.includes(host)) ?? [];
    return new Promise((resolve, reject) => {
      let done = 0;
      const asked = voters.map((host) =>
        links!.request(host, request, this.#options.followMs).then(
          () => this.#voters.isMost(++done) && resolve(),
          () => undefined,
        ),
      );
      const why = unavailableError(
        'Most of the hosts that keep the state of this gateway did not answer',
      );
      void Promise.all(asked).then(() => reject(why));
    });
  }
}
