import { existsSync } from 'node:fs';
import { readFile, rename, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { backoffMs } from '../../../core/backoff.ts';
import { NbosError } from '../../../core/errors.ts';
import { askToJoin, refreshTlsPin } from '../../../live/client/ask-to-join.ts';
import { HOST_KEYS_FORMAT, type HostKeys } from '../../../live/protocol/keys/host-keys.ts';
import {
  decodeInvitation,
  INVITATION_SCHEMA,
  type Invitation,
  keyRevokedError,
} from '../../../live/protocol/keys/invitation.ts';
import { loadOrCreateKeyPair } from '../../../live/protocol/keys/keys.ts';
import { dataFolder } from '../../../live/site/cluster-file.ts';
import { resolveHostId } from '../../../live/site/host-id.ts';
import { readSiteFile } from '../../../live/site/site-file.ts';
import { succeeds } from '../../../util/async/succeeds.ts';
import { readJsonFile } from '../../../util/config/config.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { assertSupportedVersion } from '../../../util/files/format-version.ts';
import { getString, type ParsedArguments, printNote } from '../../arguments.ts';

const FORMAT = 1;
const FIRST_WAIT_MS = 2_000;
const LONGEST_WAIT_MS = 300_000;
const JOINED = z.object({
  host: z.string(),
  /**
   * How to reach the gateway again: the invitation, with its secret replaced by the credential
   * (ticket) that the gateway issued to this host.
   */
  gateway: INVITATION_SCHEMA,
  /**
   * Command-line flags given to `nbos agent` since the host's last invitation, reused at restart.
   */
  flags: z.record(z.string(), z.unknown()),
});
type Joined = z.infer<typeof JOINED>;

/** Arguments that are not remembered for the next start. */
const PASSING = ['_', '$0', 'data', 'host', 'quiet', 'json'];
const PATHS = ['config', 'workspace'];

/**
 * Builds the `nbos agent` arguments for a host that joins with NBOS_INVITATION, or has done so
 * before. Returns undefined for other hosts. Fetches the site file from the gateway at each start,
 * and falls back to the stored copy if that fails.
 * @throws NbosError usage, gateway-unreachable, token-invalid, change-refused
 */
export async function joiningAgentArguments(
  given: ParsedArguments,
  text = process.env['NBOS_INVITATION'],
): Promise<ParsedArguments | undefined> {
  delete process.env['NBOS_INVITATION'];
  const invitation = text ? decodeInvitation(text) : undefined;
  const folder = folderOf(given);
  const before = invitation === undefined ? joinedBefore(given) : readJoined(folder);
  if (invitation === undefined && before === undefined) return undefined;
  const host = resolveHostId(getString(given, 'host') ?? before?.host, '');
  let gateway: Invitation | undefined;
  let flags = before?.flags;
  const ways = [invitation, before?.gateway].filter((way) => way !== undefined);
  for (const way of ways)
    try {
      gateway = await (way === invitation
        ? accept(folder, way, host)
        : fetchSite(folder, way, host, true));
      if (way === invitation) flags = {};
      break;
    } catch (error) {
      if (before?.host !== host || !(error instanceof NbosError)) throw error;
      const next = way === ways.at(-1) ? 'the site file of its last start' : 'its own key';
      printNote(given, `this host continues with ${next}: ${error.message}. ${error.hint}`.trim());
    }
  if (gateway === undefined) void fetchLater(folder, before!);
  const joined = {
    host,
    gateway: gateway ?? before!.gateway,
    flags: { ...flags, ...flagsToKeep(given) },
  };
  await writeFileAtomically(join(folder, 'joined.json'), JSON.stringify({ v: FORMAT, ...joined }));
  return argumentsOf(given, joined);
}

/**
 * Retries fetching the site file with backoff, for a host that started before its gateway (as after
 * a power failure). The next start uses the new copy. Prints a note if the file has changed.
 */
async function fetchLater(folder: string, { gateway, host }: Joined): Promise<void> {
  const copy = (): Promise<string> => readFile(join(folder, 'site.json'), 'utf8').catch(() => '');
  const used = await copy();
  for (let retries = 0; ; retries++) {
    await sleep(backoffMs(FIRST_WAIT_MS, retries, LONGEST_WAIT_MS), undefined, { ref: false });
    if (await succeeds(fetchSite(folder, gateway, host, true))) break;
  }
  if ((await copy()) !== used)
    process.stderr.write('the site file has changed: restart this agent to apply it\n');
}

/**
 * The arguments that an invited host stored at its last start, merged with `given`. Does not
 * contact the gateway or write files. Undefined if this host did not join by invitation.
 */
export function storedAgentArguments(given: ParsedArguments): ParsedArguments | undefined {
  const joined = joinedBefore(given);
  return joined && argumentsOf(given, joined);
}

/** The id under which this machine has joined by invitation, if it has. */
export function joinedHostId(given: ParsedArguments): string | undefined {
  return readJoined(folderOf(given))?.host;
}

function argumentsOf(given: ParsedArguments, { flags }: Joined): ParsedArguments {
  const folder = folderOf(given);
  const own = { keys: join(folder, 'host.keys'), config: join(folder, 'site.json') };
  return { ...own, ...flags, ...stated(given), data: dataFolder(getString(given, 'data')) };
}

/** Drops the undefined values that yargs lists for flags that were not given. */
function stated(given: ParsedArguments): ParsedArguments {
  return Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
}

function folderOf(given: ParsedArguments): string {
  return join(dataFolder(getString(given, 'data')), 'joined');
}

/**
 * Reads what this host stored when it joined by invitation. Returns undefined if it never did, or
 * if the command line has --keys or a different --host.
 */
function joinedBefore(given: ParsedArguments): Joined | undefined {
  const joined = given['keys'] === undefined ? readJoined(folderOf(given)) : undefined;
  return (getString(given, 'host') ?? joined?.host) === joined?.host ? joined : undefined;
}

/**
 * Reads and validates joined.json in `folder`. Returns undefined if the file does not exist.
 * @throws NbosError file-corrupt, format-version
 */
function readJoined(folder: string): Joined | undefined {
  const path = join(folder, 'joined.json');
  if (!existsSync(path)) return undefined;
  const stored = readJsonFile(path);
  assertSupportedVersion(path, stored, FORMAT);
  const parsed = JOINED.safeParse(stored);
  if (parsed.success) return parsed.data;
  throw new NbosError('file-corrupt', `${path} is damaged`, 'Delete it and use a new invitation.');
}

function flagsToKeep(given: ParsedArguments): ParsedArguments {
  const flags = Object.entries(stated(given)).filter(([name]) => !PASSING.includes(name));
  return Object.fromEntries(
    flags.map(([name, value]) => [name, PATHS.includes(name) ? resolve(String(value)) : value]),
  );
}

/** Joins with an invitation. A host that was removed from the site needs a new key for that. */
async function accept(folder: string, invitation: Invitation, host: string): Promise<Invitation> {
  try {
    return await fetchSite(folder, invitation, host, false);
  } catch (error) {
    if (!(error instanceof NbosError) || error.message !== keyRevokedError(host).message)
      throw error;
    await rm(join(folder, 'host.key'));
    return fetchSite(folder, invitation, host, false);
  }
}

/** Fetches and stores the keys and site file. Returns the credentials for the next fetch. */
async function fetchSite(
  folder: string,
  known: Invitation,
  host: string,
  hasTicket: boolean,
): Promise<Invitation> {
  // Store the key pair first, so that a host that is killed now retries with the same key.
  const pair = await loadOrCreateKeyPair(folder, 'host');
  // A host that has joined before first refreshes the pinned hash of the gateway's TLS key, because
  // the certificate may have been renewed. Ignore errors here: `askToJoin` reports them below.
  const way = hasTicket
    ? await refreshTlsPin(known, host, pair.publicKey).catch(() => known)
    : known;
  const { site, ticket, ...told } = await askToJoin(way, host, pair.publicKey);
  const keys: HostKeys = { v: HOST_KEYS_FORMAT, host, pair, ...told };
  await writeFileAtomically(join(folder, 'host.keys'), JSON.stringify(keys));
  // Validate before replacing the copy: a newer gateway may send settings that are unknown here.
  const [fetched, path] = [join(folder, 'fetched-site.json'), join(folder, 'site.json')];
  await writeFileAtomically(fetched, JSON.stringify(site, null, 2));
  readSiteFile(fetched);
  await rename(fetched, path);
  return { ...way, secret: ticket };
}
