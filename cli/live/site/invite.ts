import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { plainUrl } from '../../../live/client/running.ts';
import { isLoopback } from '../../../live/gateway/http/secret-path.ts';
import { invitationSecret, invitationText, pinOf } from '../../../live/wire/invitation.ts';
import { keyPair } from '../../../live/wire/keys.ts';
import { type Arguments, numberOf, printNote, printResult } from '../../arguments.ts';
import { knownCluster, servedFolder } from '../serve/cluster-file.ts';
import { readSite } from './site-file.ts';
import { gatewayData, linkOf } from './site-flags.ts';

/** `nbos invite`: the one command that makes a machine a host. @throws NbosError usage */
export async function invite(given: Arguments): Promise<void> {
  const data = servedFolder(gatewayData(given));
  const { site, joins, access = {} } = knownCluster(data);
  const settings = site && readSite(site.path).settings;
  const link = settings && (settings.agents?.join ?? linkOf(settings));
  if (link === undefined || joins === undefined || access.url === undefined)
    throw new NbosError(
      'usage',
      `the gateway in ${data} was not started with a site file that has gateway.url and gateway.listen`,
      'Start it so with --config FILE, or make key files: nbos keys.',
    );
  const url = plainUrl(access.url);
  if (!url.startsWith('https:') && !isLoopback(new URL(url).hostname))
    throw new NbosError(
      'bind-insecure',
      `hosts would get their keys from ${url} in the clear`,
      'Serve it with TLS, or make key files: nbos keys.',
    );
  const endsAt = Date.now() + Math.round(numberOf(given, 'for')!);
  const secret = invitationSecret(await keyPair(join(data, 'keys'), 'gateway'), endsAt);
  const certificate = access['tls-cert'];
  const pin = certificate && pinOf(new X509Certificate(readFileSync(certificate)));
  const invitation = invitationText({ url, secret, pin });
  const until = new Date(endsAt).toISOString();
  printNote(given, `Run this on each new host before ${until}. Until then it is a secret:`);
  printResult(given, `NBOS_INVITATION=${invitation} nbos agent`, { invitation, endsAt: until });
}
