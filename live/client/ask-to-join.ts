import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { connect, isIP, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { NbosError } from '../../core/errors.ts';
import { unbracketed } from '../wire/addresses.ts';
import { type Invitation, JOIN_ANSWER, type JoinAnswer, pinOf } from '../wire/invitation.ts';
import { refusal, unreachable } from './failures.ts';

const PATH = '/nbos/join';
const ANSWER_MS = 10_000;
const ADVICE = 'Check that the gateway runs, and that this machine can reach its URL.';

/** @throws NbosError gateway-unreachable, and what the gateway refuses with */
export async function askToJoin(
  invitation: Invitation,
  host: string,
  key: string,
): Promise<JoinAnswer> {
  const { url, secret } = invitation;
  const signal = AbortSignal.timeout(ANSWER_MS);
  const { status, body } = await post(invitation, { host, key, secret }, signal).catch((error) => {
    throw unreachable(url, signal.aborted ? signal.reason : error, ADVICE);
  });
  if (status >= 400) throw refusal(url, PATH, status, body);
  try {
    return JOIN_ANSWER.parse(JSON.parse(body));
  } catch {
    throw new NbosError(
      'gateway-unreachable',
      `${url}${PATH} answered ${status} with something that is not a gateway's`,
      'Check gateway.url in the site file. A proxy must pass this path on without a login.',
    );
  }
}

async function post({ url, pin }: Invitation, content: object, signal: AbortSignal) {
  const target = new URL(url + PATH);
  const socket = await opened(target, pin, signal);
  const sent = request({
    ...{ method: 'POST', path: target.pathname, signal, createConnection: () => socket },
    headers: { host: target.host, 'content-type': 'application/json' },
  });
  sent.end(JSON.stringify(content));
  const [answer] = (await once(sent, 'response')) as [IncomingMessage];
  return { status: answer.statusCode ?? 0, body: await text(answer) };
}

/** A connection to a server that has the pinned key, or a certificate that this machine trusts. */
async function opened(target: URL, pin: string | undefined, signal: AbortSignal): Promise<Socket> {
  const host = unbracketed(target.hostname);
  if (target.protocol === 'http:') return connect({ host, port: Number(target.port || 80) });
  const socket = connectTls({
    ...{ host, port: Number(target.port || 443), ...(isIP(host) ? {} : { servername: host }) },
    // Checked below, before anything is sent.
    rejectUnauthorized: false,
  });
  try {
    await once(socket, 'secureConnect', { signal });
    const certificate = socket.getPeerX509Certificate();
    if (socket.authorized || (certificate && pinOf(certificate) === pin)) return socket;
    throw Object.assign(new Error('not trusted'), { code: String(socket.authorizationError) });
  } catch (error) {
    socket.destroy();
    throw error;
  }
}
