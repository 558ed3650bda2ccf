import { existsSync } from 'node:fs';
import pLimit from 'p-limit';
import pMap from 'p-map';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { SLOW_BYTES_PER_MS } from '../../protocol/limit-definitions.ts';
import type { Blob } from '../../protocol/log/entries.ts';
import type { PeerMessage } from '../../protocol/wire/messages.ts';
import { storeCorruptError } from '../../stores/store-errors.ts';
import type { HostBlobStore } from '../interfaces.ts';
import { AGENT_LIMITS, type AgentLimits } from '../limits.ts';
import { BlobOfferClient } from './blob-offers.ts';
import {
  downloadBlobFromStore,
  type ExternalBlobSource,
  tryDownloadBlobFromStore,
} from './download-from-store.ts';
import { BLOB_HASH_PATTERN, BlobFiles } from './files.ts';
import { hardLinkBlobs } from './hard-links.ts';
import { LowDiskQuorumPolicy } from './low-disk-quorum.ts';
import { BlobReceiver } from './receiver.ts';
import { BLOB_CHUNK_BYTES, BlobSender, hostUnreachableError, type SendToPeer } from './sender.ts';
import { maxSaveBytesIn } from './spare-disk.ts';

/** The agent's limits, plus the settings that only blob transfers use. */
export interface BlobLimits extends AgentLimits {
  /** Hosts on the same machine hard-link each other's files instead of sending them. */
  link: boolean;
}

const RETRY_MS = 200;
const FAR_MS = 60_000;
const MAX_OFFERED_AT_ONCE = 2_000;
/**
 * Most blobs in one offer to a host on the same machine. That host hard-links and hashes each file
 * before it answers, so a large offer could time out and be repeated, adding more work.
 */
const MAX_LINKED_AT_ONCE = 64;

type FetchOutcome = 'stored' | 'elsewhere' | 'no-room';

/** A pending download of one blob. */
interface Fetch {
  from: string;
  lastAt: number;
  settle(outcome: FetchOutcome): void;
}

/** The messages with which agents offer, request and transfer blobs. */
export type BlobMessage = Extract<
  PeerMessage,
  { t: 'offer-blobs' | 'wanted-blobs' | 'blob' | 'blob-ack' | 'blob-stored' | 'want-blob' }
>;

/**
 * Stores this host's blobs (files of kernel state, named by their hash), replicates them to other
 * hosts, and fetches missing ones.
 */
export class ReplicatedBlobStore implements HostBlobStore {
  readonly #host: string;
  readonly #files: BlobFiles;
  readonly #carry: SendToPeer;
  readonly #log: Logger;
  readonly #limits: BlobLimits;
  readonly #store: ExternalBlobSource | undefined;
  readonly #sender: BlobSender;
  readonly #receiver: BlobReceiver;
  readonly #offers: BlobOfferClient;
  /** Hosts that could not hard-link our files, with the time at which to try again. */
  readonly #far = new Map<string, number>();
  /** The spare disk space of other hosts, from their last answer to an offer. */
  readonly #spareBytes = new Map<string, number | undefined>();
  readonly #fetches = new Map<string, Fetch>();
  readonly #ensuring = new Map<string, Promise<void>>();
  #closed = false;

  constructor(
    host: string,
    root: string,
    carry: SendToPeer,
    log: Logger,
    limits: Partial<BlobLimits> = {},
    store?: ExternalBlobSource,
    onFull?: (kernel: string, bytes: number) => void,
  ) {
    this.#store = store;
    this.#host = host;
    this.#carry = carry;
    this.#offers = new BlobOfferClient(carry);
    this.#log = log;
    this.#limits = { ...AGENT_LIMITS, link: true, ...limits };
    this.#files = new BlobFiles(root, this.#limits.blobKeepMs);
    this.#sender = new BlobSender(this.#files, carry, log, this.#limits.blobStallMs);
    this.#receiver = new BlobReceiver(
      this.#files,
      carry,
      log,
      (kernel, hash, progress) => {
        const fetch = this.#fetches.get(`${kernel}/${hash}`);
        if (fetch === undefined) return;
        fetch.lastAt = performance.now();
        if (progress !== 'written') fetch.settle(progress);
      },
      onFull,
    );
  }

  directory(kernel: string): string {
    return this.#files.directory(kernel);
  }

  prepare(kernel: string): Promise<void> {
    return this.#files.prepare(kernel);
  }

  kernels(): Promise<string[]> {
    return this.#files.kernels();
  }

  async replicate(
    kernel: string,
    blobs: readonly Blob[],
    hosts: readonly string[],
    quorum: number,
  ): Promise<void> {
    const files = filesOf(blobs);
    if (files.length === 0) return;
    await this.#files.settle(kernel, files);
    const others = hosts.filter((host) => host !== this.#host);
    const until = performance.now() + this.#limits.blobCopyMs + bytesOf(files) / SLOW_BYTES_PER_MS;
    const need = new LowDiskQuorumPolicy(others.length + 1 - quorum);
    await new Promise<void>((resolve, reject) => {
      const holders = new Map(files.map(({ hash }) => [hash, 1]));
      let open = quorum > 1 ? files.length : 0;
      let working = others.length;
      let last: NbosError | undefined;
      const stored = (hash: string): void => {
        const count = holders.get(hash)! + 1;
        holders.set(hash, count);
        if (count === quorum && --open === 0) resolve();
      };
      if (open === 0) resolve();
      else if (others.length + 1 < quorum)
        reject(hostUnreachableError('', 'there are too few hosts'));
      for (const host of others)
        void this.#bring(host, kernel, files, until, stored, need).then((error) => {
          last = error ?? last;
          if (--working === 0 && open > 0)
            reject(last ?? hostUnreachableError(host, 'it did not store all that it was sent'));
        });
    });
    need.met();
  }

  hasRoomFor(kernel: string, blobs: readonly Blob[]): boolean {
    const files = filesOf(blobs);
    if (bytesOf(files) <= BLOB_CHUNK_BYTES) return true;
    const spareBytes = maxSaveBytesIn(this.directory(kernel)) ?? Infinity;
    if (bytesOf(files) <= spareBytes) return true;
    const missing = files.filter(({ hash }) => !existsSync(this.#files.path(kernel, hash)));
    return bytesOf(missing) <= spareBytes;
  }

  /**
   * Shares blobs of the kernel `origin` with the kernel `to`, on a majority of `hosts`. A host that
   * has a blob hard-links it, so the kernels share disk space and can delete it independently.
   */
  async share(
    origin: string,
    to: string,
    blobs: readonly Blob[],
    hosts: readonly string[],
  ): Promise<void> {
    const hashes = blobs.map(({ hash }) => hash);
    await this.prepare(to);
    await this.#files.linkFrom(origin, to, hashes);
    const others = hosts.filter((host) => host !== this.#host);
    for (let at = 0; at < hashes.length; at += MAX_OFFERED_AT_ONCE) {
      const offer = { kernel: to, origin, hashes: hashes.slice(at, at + MAX_OFFERED_AT_ONCE) };
      await Promise.allSettled(
        others.map((host) => this.#offers.ask(host, offer, this.#limits.blobStallMs)),
      );
    }
    const quorum = Math.floor(hosts.length / 2) + (hosts.includes(this.#host) ? 1 : 2);
    await this.replicate(to, blobs, hosts, quorum);
    // Replicate again to restart the blobs' grace period. Hosts delete unreferenced blobs after
    // `blobKeepMs`, and the first copy may have used up much of that time.
    await this.replicate(to, blobs, hosts, quorum);
  }

  async ensure(kernel: string, blobs: readonly Blob[], hosts: readonly string[]): Promise<void> {
    const missing: { hash: string; bytes: number }[] = [];
    for (const blob of filesOf(blobs))
      if ((await this.#files.sizeOnDisk(kernel, blob.hash)) !== blob.bytes) missing.push(blob);
    const others = hosts.filter((host) => host !== this.#host);
    const concurrency = this.#limits.blobsAtOnce;
    await pMap(missing, (blob) => this.#ensureOne(kernel, blob, others), { concurrency });
  }

  /**
   * Downloads missing blobs from the store, streaming a few at a time. Rejects `store-corrupt` if a
   * blob is damaged or missing there, or with the error of the store or disk.
   */
  async fetchStored(kernel: string, blobs: readonly Blob[]): Promise<void> {
    const store = this.#store;
    const bring = async (blob: { hash: string; bytes: number }): Promise<void> => {
      if ((await this.#files.sizeOnDisk(kernel, blob.hash)) === blob.bytes) return;
      if (store === undefined || !(await downloadBlobFromStore(this.#files, store, kernel, blob)))
        throw storeCorruptError(store?.name ?? 'no store', `blobs/${blob.hash}`, 'it is not there');
    };
    await pMap(filesOf(blobs), bring, { concurrency: this.#limits.storeReadsAtOnce });
  }

  collect(kernel: string, keep: ReadonlySet<string>, cellMs = 0): Promise<boolean> {
    return this.#files.collect(kernel, keep, cellMs);
  }

  remove(kernel: string): Promise<void> {
    this.#receiver.forget(kernel);
    return this.#files.remove(kernel);
  }

  /** Handles a blob message from another host. */
  take(from: string, message: BlobMessage, frames: readonly Uint8Array[]): void {
    const { t } = message;
    if (t === 'blob') this.#receiver.take(from, message, frames[0]);
    else if (t === 'blob-ack')
      this.#sender.written(from, message.kernel, message.hash, message.offset);
    else if (t === 'blob-stored') this.#storedThere(from, message);
    else if (t === 'want-blob') {
      if (BlobFiles.fits(message.kernel, message.hash))
        void this.#provide(from, message.kernel, message.hash);
    } else if (t === 'offer-blobs') void this.#answerOffer(from, message);
    else this.#offers.answered(from, message.id, message);
  }

  linkDown(host: string): void {
    this.#sender.linkDown(host);
    this.#offers.fail(host, 'the link was lost');
    for (const fetch of this.#fetches.values()) if (fetch.from === host) fetch.settle('elsewhere');
  }

  /** Turns the simulation of a full disk on or off. */
  setFull(full: boolean): void {
    this.#files.setFull(full);
  }

  close(): void {
    this.#closed = true;
    this.#sender.close();
    this.#receiver.close();
    this.#offers.fail(undefined, 'this agent ends');
    for (const fetch of this.#fetches.values()) fetch.settle('elsewhere');
  }

  /** Copies files to one host, retrying up to `until`. Resolves with the last error on failure. */
  async #bring(
    host: string,
    kernel: string,
    files: readonly { hash: string; bytes: number }[],
    until: number,
    stored: (hash: string) => void,
    need: LowDiskQuorumPolicy,
  ): Promise<NbosError | undefined> {
    let open = files;
    let last: NbosError | undefined;
    let refusals = 0;
    while (open.length > 0 && !this.#closed) {
      const round = open;
      try {
        const missing = await this.#missingThere(host, kernel, round);
        for (const { hash } of round) if (!missing.has(hash)) stored(hash);
        open = round.filter(({ hash }) => missing.has(hash));
        const maxBytes = Math.max(BLOB_CHUNK_BYTES, this.#spareBytes.get(host) ?? Infinity);
        if (bytesOf(open) > maxBytes && !(await need.includes(host))) return undefined;
        let isAway = false;
        await pLimit(this.#limits.blobsAtOnce).map(open, async ({ hash, bytes }) => {
          if (isAway) return;
          try {
            await this.#sender.push(host, kernel, hash, bytes);
            missing.delete(hash);
            stored(hash);
          } catch (error) {
            last = error as NbosError;
            isAway ||= last.code === 'peer-unreachable';
          }
        });
        open = open.filter(({ hash }) => missing.has(hash));
      } catch (error) {
        last = error as NbosError;
      }
      if (open.length > 0) {
        need.doubt(host);
        if (last?.code !== 'peer-unreachable' && ++refusals === this.#limits.blobRefusals)
          return last;
        if (performance.now() + RETRY_MS > until) return last;
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
    return open.length > 0 ? hostUnreachableError(host, 'this agent ends') : undefined;
  }

  /**
   * Returns the hashes of the `files` that `host` lacks. A single small blob for another machine is
   * assumed to be missing there, which saves a round trip.
   */
  async #missingThere(
    host: string,
    kernel: string,
    files: readonly { hash: string; bytes: number }[],
  ): Promise<Set<string>> {
    const near = this.#isNear(host);
    if (!near && files.length === 1 && files[0]!.bytes <= BLOB_CHUNK_BYTES)
      return new Set([files[0]!.hash]);
    if (!near || files.length <= MAX_LINKED_AT_ONCE) return this.#offer(host, kernel, files, near);
    const missing = await this.#offer(host, kernel, files, false);
    const toLink = files.filter(({ hash }) => missing.has(hash));
    return this.#offer(host, kernel, toLink, true);
  }

  /** Asks which files the host lacks. With `links`, the host first tries to hard-link them. */
  async #offer(
    host: string,
    kernel: string,
    files: readonly { hash: string; bytes: number }[],
    links: boolean,
  ): Promise<Set<string>> {
    const near = this.#isNear(host);
    const missing = new Set<string>();
    const max = links ? MAX_LINKED_AT_ONCE : MAX_OFFERED_AT_ONCE;
    for (let at = 0; at < files.length; at += max) {
      const some = files.slice(at, at + max);
      const bytes = bytesOf(some);
      const waitMs = this.#limits.blobStallMs + (near ? bytes / SLOW_BYTES_PER_MS : 0);
      const hashes = some.map(({ hash }) => hash);
      const folder = links ? { folder: this.#files.directory(kernel) } : {};
      const lacks = await this.#offers.ask(host, { kernel, hashes, ...folder }, waitMs);
      for (const hash of lacks.missing) missing.add(hash);
      this.#spareBytes.set(host, lacks.spareBytes);
      if (lacks.far) this.#far.set(host, performance.now() + FAR_MS);
    }
    return missing;
  }

  #isNear(host: string): boolean {
    return this.#limits.link && performance.now() > (this.#far.get(host) ?? 0);
  }

  /** Serves a peer's request for a blob: by hard link on this machine, else by sending it. */
  async #provide(host: string, kernel: string, hash: string): Promise<void> {
    const bytes = await this.#files.size(kernel, hash);
    if (bytes !== undefined && this.#isNear(host)) {
      const missing = await this.#missingThere(host, kernel, [{ hash, bytes }]).catch(
        () => undefined,
      );
      if (missing?.size === 0) return;
    }
    await this.#sender.wanted(host, kernel, hash);
  }

  async #answerOffer(
    from: string,
    { id, kernel, hashes, folder, origin }: Extract<PeerMessage, { t: 'offer-blobs' }>,
  ): Promise<void> {
    let missing: string[] = [];
    let far = false;
    if (typeof origin === 'string')
      await this.#files
        .linkFrom(origin, kernel, hashes.slice(0, MAX_OFFERED_AT_ONCE))
        .catch((err) => this.#log.warn({ err, kernel }, 'blobs could not be shared with a fork'));
    for (const hash of hashes.slice(0, MAX_OFFERED_AT_ONCE))
      if (BlobFiles.fits(kernel, hash) && !(await this.#files.has(kernel, hash)))
        missing.push(hash);
    if (typeof folder === 'string' && missing.length > 0)
      try {
        ({ missing, far } = await hardLinkBlobs(this.#files, kernel, missing, folder));
      } catch (error) {
        this.#log.warn({ err: error, kernel }, 'blobs could not be linked in');
      }
    const spareBytes = missing.length > 0 ? maxSaveBytesIn(this.directory(kernel)) : undefined;
    this.#carry(from, { t: 'wanted-blobs', id, missing, far, spareBytes });
    for (const hash of hashes)
      if (!missing.includes(hash)) this.#fetches.get(`${kernel}/${hash}`)?.settle('stored');
  }

  #storedThere(from: string, answer: Extract<BlobMessage, { t: 'blob-stored' }>): void {
    const { kernel, hash, ok } = answer;
    this.#sender.stored(from, kernel, hash, ok, answer.message, answer.isFull);
    const fetch = this.#fetches.get(`${kernel}/${hash}`);
    if (!ok && fetch?.from === from) fetch.settle('elsewhere');
  }

  #ensureOne(
    kernel: string,
    blob: { hash: string; bytes: number },
    hosts: readonly string[],
  ): Promise<void> {
    const key = `${kernel}/${blob.hash}`;
    const running = this.#ensuring.get(key);
    if (running !== undefined) return running;
    const fetched = this.#search(kernel, blob, hosts).finally(() => this.#ensuring.delete(key));
    this.#ensuring.set(key, fetched);
    return fetched;
  }

  async #search(
    kernel: string,
    { hash, bytes }: { hash: string; bytes: number },
    hosts: readonly string[],
  ): Promise<void> {
    const until = performance.now() + this.#limits.blobFetchMs + bytes / SLOW_BYTES_PER_MS;
    while (!this.#closed && (hosts.length > 0 || this.#store !== undefined)) {
      for (const host of hosts) {
        if ((await this.#files.size(kernel, hash)) === bytes) return;
        const outcome = await this.#fetch(host, kernel, hash);
        if (outcome === 'stored') return;
        if (outcome === 'no-room')
          throw new NbosError(
            'disk-full',
            `the kernel's variables do not fit on ${this.#host} until somebody frees disk space there`,
          );
      }
      if (
        await tryDownloadBlobFromStore(this.#files, this.#store, kernel, { hash, bytes }, this.#log)
      )
        return;
      if (performance.now() + RETRY_MS > until) break;
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
    this.#log.error({ kernel, hash, hosts }, 'a blob is nowhere');
    throw new NbosError(
      'blob-lost',
      `the file ${hash.slice(0, 12)}… with saved variables of kernel ${kernel} was not found on ${[this.#host, ...hosts].join(' or ')}, nor in a store`,
      'Start a host that had the kernel, or restart the kernel to go on without its variables.',
    );
  }

  #fetch(host: string, kernel: string, hash: string): Promise<FetchOutcome> {
    const key = `${kernel}/${hash}`;
    return new Promise((resolve) => {
      const watch = setInterval(() => {
        if (performance.now() - fetch.lastAt > this.#limits.blobStallMs) fetch.settle('elsewhere');
      }, this.#limits.blobStallMs / 4);
      const fetch: Fetch = {
        from: host,
        lastAt: performance.now(),
        settle: (outcome) => {
          clearInterval(watch);
          if (this.#fetches.get(key) === fetch) this.#fetches.delete(key);
          resolve(outcome);
        },
      };
      this.#fetches.set(key, fetch);
      if (!this.#carry(host, { t: 'want-blob', kernel, hash })) fetch.settle('elsewhere');
    });
  }
}

/** The blobs that are stored as files instead of inline in the log, without duplicates. */
function filesOf(blobs: readonly Blob[]): { hash: string; bytes: number }[] {
  const found = new Map<string, number>();
  for (const { hash, bytes, inline } of blobs)
    if (inline === undefined && BLOB_HASH_PATTERN.test(hash)) found.set(hash, bytes);
  return Array.from(found, ([hash, bytes]) => ({ hash, bytes }));
}

function bytesOf(files: readonly { bytes: number }[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0);
}
