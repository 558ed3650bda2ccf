import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { normalizeGatewayUrl } from '../../../live/client/running-systems.ts';
import { HTTP_LIMITS, isLoopback, SHARED_FOLDER } from '../../../live/gateway/index.ts';
import { SITE_FILE, UNIT_FILE } from '../../../live/launch/install/installed-paths.ts';
import { defaultPeerPort } from '../../../live/launch/local-hosts.ts';
import {
  certificatePinOf,
  encodeInvitation,
  invitationSecret,
} from '../../../live/protocol/keys/invitation.ts';
import { InvitationList } from '../../../live/protocol/keys/invitation-list.ts';
import { loadOrCreateKeyPair } from '../../../live/protocol/keys/keys.ts';
import { parseAddress } from '../../../live/protocol/wire/addresses.ts';
import {
  gatewayDataFolder,
  requireClusterFile,
  type StoredClusterSettings,
} from '../../../live/site/cluster-file.ts';
import { readSiteFile } from '../../../live/site/site-file.ts';
import { TEMPORARY_FOLDER } from '../../../live/stores/file-store.ts';
import { textTable } from '../../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
} from '../../arguments.ts';
import { dataFolderFromFlags } from '../setting-flags.ts';

/**
 * `nbos invite`: prints the command with which a new machine joins as a host. Also lists and
 * withdraws invitations.
 * @throws NbosError usage
 */
export async function runInviteCommand(given: ParsedArguments): Promise<void> {
  const data = gatewayDataFolder(dataFolderFromFlags(given));
  const cluster = requireClusterFile(data);
  const { site, joins, access = {}, limits } = cluster;
  const list = new InvitationList(join(data, 'keys'));
  const withdrawn = getString(given, 'withdraw');
  if (withdrawn !== undefined) {
    await list.withdraw(withdrawn);
    return printResult(given, `${withdrawn}: withdrawn; hosts that have joined stay`, {
      id: withdrawn,
    });
  }
  if (isFlagSet(given, 'list')) {
    const valid = await list.valid();
    const rows = valid.map(({ id, createdAt, endsAt }) => [id, createdAt, endsAt]);
    return printResult(given, textTable(['id', 'since', 'until'], rows), valid);
  }
  const isInstalled = site?.path === SITE_FILE && existsSync(UNIT_FILE);
  if (isInstalled && joins === undefined)
    throw new NbosError(
      'usage',
      'this server takes no other hosts, since it was started without gateway.listenAfterInvite',
      'Run sudo nbos install --hosts 16, and restart the service once, as that command says.',
    );
  const link = site && readSiteFile(site.path).hosts.join;
  if (link === undefined || joins === undefined || access.url === undefined)
    throw new NbosError(
      'usage',
      `the gateway in ${data} was not started with a site file that has gateway.url and gateway.listen`,
      'Start it so with --config FILE, or make key files: nbos keys.',
    );
  const url = normalizeGatewayUrl(access.url);
  if (!url.startsWith('https:') && !isLoopback(new URL(url).hostname))
    throw new NbosError(
      'bind-insecure',
      `hosts would get their keys from ${url} in the clear`,
      'Serve it with TLS, or make key files: nbos keys.',
    );
  const forMs = Math.round(getNumber(given, 'for')!);
  const { mostInvitationMs } = { ...HTTP_LIMITS, ...limits };
  if (forMs > mostInvitationMs)
    throw new NbosError(
      'usage',
      `--for: an invitation lasts at most ${mostInvitationMs / 3_600_000} hours`,
      "Invite again later, or raise the gateway's option mostInvitationMs.",
    );
  const endsAt = Date.now() + forMs;
  const secret = invitationSecret(await loadOrCreateKeyPair(join(data, 'keys'), 'gateway'), endsAt);
  const certificate = access['tls-cert'];
  const pin = certificate && certificatePinOf(new X509Certificate(readFileSync(certificate)));
  const shared = isInstalled ? sharedFolders(data, cluster) : undefined;
  const sharedPaths = shared?.map(({ folder, sample }) => join(folder, sample)).filter(existsSync);
  const invitation = encodeInvitation({ url, secret, pin, sharedPaths });
  const until = new Date(endsAt).toISOString();
  const id = await list.add(secret, endsAt);
  if (shared)
    printNote(
      given,
      `A new host needs nbos, must mount this server's ${shared.map(({ folder }) => folder).join(' and ')} at the same paths, and must reach ${url} and ${link.join(', ')}. All hosts must reach each other${peerPortText(cluster)}.`,
    );
  // Sites with `listen` keep the join command of earlier releases, because scripts may run it.
  const command =
    isInstalled && cluster.invitePort
      ? `echo NBOS_INVITATION=${invitation} | sudo nbos install --join`
      : `NBOS_INVITATION=${invitation} nbos agent`;
  printNote(given, `Run this on each new host before ${until}. It is a secret, with the id ${id}:`);
  printResult(given, command, { invitation, endsAt: until, id });
}

function peerPortText({ site, invitePort }: StoredClusterSettings): string {
  const named = parseAddress(readSiteFile(site!.path).hosts.listen ?? '')?.port;
  const port = named || (invitePort && defaultPeerPort(invitePort));
  return port ? ` on TCP port ${port}` : ', on any TCP port unless agents.listen names one';
}

/** The directories that all hosts mount, each with an entry that an empty mount point lacks. */
function sharedFolders(
  data: string,
  { workspace, store }: StoredClusterSettings,
): { folder: string; sample: string }[] {
  const folder = store === '' ? join(data, 'store') : /^file:(.*)/.exec(store)?.[1];
  return [
    { folder: workspace, sample: SHARED_FOLDER },
    ...(folder ? [{ folder, sample: TEMPORARY_FOLDER }] : []),
  ];
}
