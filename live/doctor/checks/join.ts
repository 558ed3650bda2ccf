import { connect } from 'node:net';
import { Dealer } from 'zeromq';
import { withTimeout } from '../../../util/async/with-timeout.ts';
import { type HostKeys, readHostKeys } from '../../protocol/keys/host-keys.ts';
import { endpointOf, needsIpv6, parseAddress } from '../../protocol/wire/addresses.ts';
import { type DoctorCheck, type DoctorResult, okResult, problemResult } from '../finding.ts';

const REACH_MS = 5_000;

/** Checks this host's key file. */
export const HOST_KEYS_CHECK: DoctorCheck = {
  name: 'keys',
  applies: ({ keys }) => keys !== undefined,
  async run({ keys: file }) {
    const { host, hosts } = await readHostKeys(file!);
    const whose = host === '' ? 'any host' : `host ${host}`;
    return [
      okResult(
        `${file}: keys of ${whose}, with the public keys of ${Object.keys(hosts).length} hosts`,
      ),
    ];
  },
};

/** Checks that the gateway is reachable and accepts this host's key. */
export const JOIN_CHECK: DoctorCheck = {
  name: 'join',
  after: 'keys',
  applies: ({ join }) => join !== undefined,
  run({ join, keys }) {
    return Promise.all(join!.split(',').map((each) => joinTold(each, keys)));
  },
};

async function joinTold(join: string, keys: string | undefined): Promise<DoctorResult> {
  const address = parseAddress(join);
  if (address === undefined)
    return problemResult(`--join ${join}`, 'Write tcp://HOST:PORT, as nbos gateway prints it.');
  const failed = await unreached(address.host, address.port);
  if (failed !== '')
    return problemResult(
      `${join} cannot be reached: ${failed}`,
      'Check that nbos gateway runs there, and that no firewall blocks it.',
    );
  if (keys === undefined) return okResult(`${join} can be reached`);
  return admittedTold(endpointOf(address), await readHostKeys(keys));
}

/** Tries a TCP connection. Resolves with '' on success, else with the reason for the failure. */
function unreached(host: string, port: number): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: REACH_MS });
    const end = (reason: string): void => {
      socket.destroy();
      resolve(reason);
    };
    socket.once('connect', () => end(''));
    socket.once('timeout', () => end(`no answer within ${REACH_MS / 1000} s`));
    socket.once('error', (error: NodeJS.ErrnoException) => end(error.code ?? error.message));
  });
}

/**
 * Tests whether the gateway accepts this host's key. Does only the CURVE handshake and sends no
 * hello message, which would displace an agent that is already connected.
 */
async function admittedTold(endpoint: string, { pair, gateway }: HostKeys): Promise<DoctorResult> {
  const socket = new Dealer({
    linger: 0,
    ipv6: await needsIpv6(endpoint),
    curveServerKey: gateway,
    curvePublicKey: pair.publicKey,
    curveSecretKey: pair.secretKey,
  });
  const refused = `${endpoint} refuses this host`;
  const wrong = 'The keys belong to another gateway: copy new ones from nbos keys.';
  const told = new Promise<DoctorResult>((resolve) => {
    socket.events.on('handshake', () => resolve(okResult(`${endpoint} accepts this host`)));
    socket.events.on('handshake:error:auth', () =>
      resolve(
        problemResult(refused, 'Run nbos keys there for this host. A revoked key is refused.'),
      ),
    );
    socket.events.on('handshake:error:protocol', () => resolve(problemResult(refused, wrong)));
    socket.connect(endpoint);
  });
  try {
    return await withTimeout(told, REACH_MS, () => problemResult(`${refused}: no answer`, wrong));
  } finally {
    socket.close();
  }
}
