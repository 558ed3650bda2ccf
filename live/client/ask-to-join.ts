import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { connect, isIP, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls, TLSSocket } from 'node:tls';
import { NbosError } from '../../core/errors.ts';
import {
  certificatePinOf,
  certificateProof,
  type Invitation,
  JOIN_ANSWER_SCHEMA,
  type JoinAnswer,
} from '../protocol/keys/invitation.ts';
import { unbracketIpv6 } from '../protocol/wire/addresses.ts';
import { errorFromHttpResponse, gatewayUnreachableError } from './http-errors.ts';

const PATH = '/nbos/join';
const ANSWER_MS = 10_000;
const PROOF_MS = 5_000;
const PROOF_BYTES = 4096;
const ADVICE = 'Check that the gateway runs, and that this machine can reach its URL.';

/**
 * Asks the gateway to enrol this host.
 * @throws NbosError gateway-unreachable, or the gateway's error
 */
export async function askToJoin(
  invitation: Invitation,
  host: string,
  key: string,
): Promise<JoinAnswer> {
  const { url, secret } = invitation;
  const signal = AbortSignal.timeout(ANSWER_MS);
  const { status, body } = await ask(invitation, { host, key, secret }, signal).catch((error) => {
    throw gatewayUnreachableError(url, signal.aborted ? signal.reason : error, ADVICE);
  });
  if (status >= 400) throw errorFromHttpResponse(url, PATH, status, body);
  try {
    return JOIN_ANSWER_SCHEMA.parse(JSON.parse(body));
  } catch {
    throw new NbosError(
      'gateway-unreachable',
      `${url}${PATH} answered ${status} with something that is not a gateway's`,
      'Check gateway.url in the site file. A proxy must pass this path on without a login.',
    );
  }
}

/**
 * Updates the pinned hash of the gateway's TLS key, for a host that has joined before. The pin
 * changes only if the server proves that it knows the host's secret (its ticket), which is never
 * sent here. Rejects if the server cannot be reached.
 */
export async function refreshTlsPin(
  way: Invitation,
  host: string,
  key: string,
): Promise<Invitation> {
  const target = new URL(way.url + PATH);
  if (target.protocol !== 'https:') return way;
  const signal = AbortSignal.timeout(PROOF_MS);
  const socket = await opened(target, signal);
  try {
    const pin = pinOfPeer(socket);
    if (pin === undefined || isTrusted(socket, way.pin)) return way;
    const challenge = randomBytes(16).toString('hex');
    const answer = await post(socket, target, { host, key, secret: '', challenge }, signal);
    let body = '';
    for await (const piece of answer) {
      body += piece;
      if (body.length > PROOF_BYTES) return way;
    }
    return body.includes(certificateProof(way.secret, pin, challenge)) ? { ...way, pin } : way;
  } finally {
    socket.destroy();
  }
}

async function ask({ url, pin }: Invitation, content: object, signal: AbortSignal) {
  const target = new URL(url + PATH);
  const socket = await opened(target, signal);
  if (socket instanceof TLSSocket && !isTrusted(socket, pin)) {
    socket.destroy();
    throw Object.assign(new Error('not trusted'), { code: String(socket.authorizationError) });
  }
  const answer = await post(socket, target, content, signal);
  return { status: answer.statusCode ?? 0, body: await text(answer) };
}

/** Whether the server has the pinned key, or a certificate that this machine trusts. */
function isTrusted(socket: Socket, pin: string | undefined): boolean {
  return (socket as TLSSocket).authorized || (pin !== undefined && pinOfPeer(socket) === pin);
}

function pinOfPeer(socket: Socket): string | undefined {
  const certificate = (socket as TLSSocket).getPeerX509Certificate();
  return certificate && certificatePinOf(certificate);
}

async function post(
  socket: Socket,
  target: URL,
  content: object,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const sent = request({
    method: 'POST',
    path: target.pathname,
    signal,
    createConnection: () => socket,
    headers: { host: target.host, 'content-type': 'application/json' },
  });
  sent.end(JSON.stringify(content));
  const [answer] = (await once(sent, 'response')) as [IncomingMessage];
  return answer;
}

/**
 * Connects to `target` without rejecting untrusted TLS certificates. The caller must check the
 * certificate before sending a secret.
 */
async function opened(target: URL, signal: AbortSignal): Promise<Socket> {
  const host = unbracketIpv6(target.hostname);
  if (target.protocol === 'http:') return connect({ host, port: Number(target.port || 80) });
  const socket = connectTls({
    host,
    port: Number(target.port || 443),
    ...(isIP(host) ? {} : { servername: host }),
    rejectUnauthorized: false,
  });
  try {
    await once(socket, 'secureConnect', { signal });
    return socket;
  } catch (error) {
    socket.destroy();
    throw error;
  }
}
