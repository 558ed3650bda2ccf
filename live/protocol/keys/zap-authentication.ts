import type { Logger } from 'pino';
import { Reply } from 'zeromq';
import { encodeZ85 } from './z85.ts';

/** Decides which public keys may connect to a server. */
export interface KeyAuthorizer {
  /** Name of the key's holder, or undefined for an unknown key. */
  nameOf(publicKey: string): string | undefined;
  /** The public key that is allowed for the host `name`, or undefined if there is none. */
  keyOf?(name: string): string | undefined;
}

/** One server's registration with the process's ZeroMQ authentication (ZAP) handler. */
export interface ZapRegistration {
  /** number of connection handshakes that were refused for this server */
  readonly refused: number;
  release(): void;
}

interface Registered {
  gatekeeper: KeyAuthorizer;
  log: Logger;
  refused: number;
}

/**
 * The key checks of this process's servers, by ZAP domain name. ZeroMQ allows only one
 * authentication handler (ZAP, RFC 27) per process, so the handler tells servers apart by their
 * domains. The handler is open while this map has entries.
 */
const domains = new Map<string, Registered>();
let handler: Reply | undefined;
let opening: Promise<void> | undefined;
let made = 0;

/**
 * Makes ZeroMQ accept only the client keys that `gatekeeper` knows, on any server socket whose
 * `zapDomain` is set to the returned `name`.
 */
export async function registerZapDomain(
  gatekeeper: KeyAuthorizer,
  log: Logger,
): Promise<ZapRegistration & { name: string }> {
  const name = `nbos-${++made}`;
  const registered: Registered = { gatekeeper, log, refused: 0 };
  domains.set(name, registered);
  opening ??= open();
  await opening;
  return {
    name,
    get refused() {
      return registered.refused;
    },
    release: () => {
      domains.delete(name);
      if (domains.size > 0) return;
      handler?.close();
      handler = undefined;
      opening = undefined;
    },
  };
}

async function open(): Promise<void> {
  const socket = new Reply({ linger: 0 });
  handler = socket;
  for (let tries = 1; ; tries++) {
    try {
      await socket.bind('inproc://zeromq.zap.01');
      break;
    } catch (error) {
      // The address of a handler that has just closed takes a moment to become free.
      if (tries === 100) throw error;
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  }
  void answerAll(socket);
}

async function answerAll(socket: Reply): Promise<void> {
  try {
    for await (const frames of socket) {
      const [version, id, domain, , , mechanism, key] = frames;
      const known = domains.get(String(domain));
      const name =
        known !== undefined && String(mechanism) === 'CURVE' && key?.length === 32
          ? holder(known, key)
          : undefined;
      if (known !== undefined && name === undefined) known.refused++;
      const [code, text] = name === undefined ? ['400', 'key not allowed'] : ['200', 'OK'];
      await socket.send([version ?? '1.0', id ?? '', code, text, name ?? '', '']);
    }
  } catch (error) {
    // Closing the ZAP socket on purpose also throws, and needs no action. After any other error,
    // reopen the socket: without it, no connection can be authenticated.
    if (handler !== socket) return;
    for (const { log } of domains.values()) log.error({ err: error }, 'key checks begin anew');
    socket.close();
    opening = open();
    await opening.catch((reason: unknown) => {
      for (const { log } of domains.values()) log.error({ err: reason }, 'no key can be checked');
    });
  }
}

function holder(known: Registered, key: Buffer): string | undefined {
  try {
    const name = known.gatekeeper.nameOf(encodeZ85(key));
    if (name === undefined) known.log.warn({ key: encodeZ85(key) }, 'refused an unknown key');
    return name;
  } catch (error) {
    known.log.error({ err: error }, 'the list of allowed keys cannot be read');
    return undefined;
  }
}
