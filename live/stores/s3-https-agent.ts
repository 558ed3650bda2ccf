import { readFileSync } from 'node:fs';
import { request as httpRequest } from 'node:http';
import { Agent, type AgentOptions, request as httpsRequest, type RequestOptions } from 'node:https';
import { BlockList, isIP, isIPv6 } from 'node:net';
import type { Duplex } from 'node:stream';
import { type ConnectionOptions, connect } from 'node:tls';
import { NbosError } from '../../core/errors.ts';
import { rootCauseMessage } from './store-errors.ts';

type Environment = Readonly<Record<string, string | undefined>>;

/** The SDK's own defaults. */
const POOL = { keepAlive: true, maxSockets: 50 };

/**
 * An HTTPS agent that follows HTTPS_PROXY, NO_PROXY and AWS_CA_BUNDLE, as the AWS command line does
 * and the SDK does not. Undefined if there is neither a proxy nor a bundle.
 * @throws NbosError config-bad-value
 */
export function httpsAgentOf(env: Environment, connectMs: number): Agent | undefined {
  const [proxy, bundle] = [env['https_proxy'] || env['HTTPS_PROXY'], env['AWS_CA_BUNDLE']];
  const options = { ...POOL, ...(bundle && { ca: readBundle(bundle) }) };
  if (!proxy) return bundle ? new Agent(options) : undefined;
  const exempt = env['no_proxy'] || env['NO_PROXY'] || '';
  return new TunnelAgent(options, proxyUrl(proxy), exempt, connectMs);
}

function readBundle(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    const hint = 'Name a readable file of PEM certificates, or unset the variable.';
    throw new NbosError('config-bad-value', `AWS_CA_BUNDLE: ${rootCauseMessage(error)}`, hint);
  }
}

function proxyUrl(text: string): URL {
  const url = text.includes('://') ? text : `http://${text}`;
  if (/^https?:/i.test(url) && URL.canParse(url)) return new URL(url);
  // The value may hold a password, so the message leaves it out.
  const hint = 'Write http://HOST:PORT, or unset the variable.';
  throw new NbosError('config-bad-value', 'HTTPS_PROXY is not an http or https URL', hint);
}

/** Whether a NO_PROXY list names the host, one of its domains, or its network. */
export function matchesNoProxy(list: string, host: string, port: number): boolean {
  const family = isIPv6(host) ? 'ipv6' : 'ipv4';
  return list.split(/[\s,]+/).some((entry) => {
    const [, network = '', bits] = /^(.+)\/(\d+)$/.exec(entry) ?? [];
    if (isIP(host) !== 0 && isIP(network) === isIP(host)) {
      const block = new BlockList();
      block.addSubnet(network, Math.min(Number(bits), family === 'ipv6' ? 128 : 32), family);
      return block.check(host, family);
    }
    const suffix = `.${entry.toLowerCase().replace(/^\*?\.|[[\]]/g, '')}`;
    return entry === '*' || [`.${host}`, `.${host}:${port}`].some((each) => each.endsWith(suffix));
  });
}

/**
 * Opens its TLS connections through a proxy's CONNECT method. Node's own option `proxyEnv` knows no
 * networks or bare domains in NO_PROXY, and does not check an HTTPS proxy against AWS_CA_BUNDLE.
 */
class TunnelAgent extends Agent {
  readonly #proxy: URL;
  readonly #exempt: string;
  readonly #connectMs: number;

  constructor(options: AgentOptions, proxy: URL, exempt: string, connectMs: number) {
    super(options);
    this.#proxy = proxy;
    this.#exempt = exempt;
    this.#connectMs = connectMs;
  }

  override createConnection(
    options: RequestOptions,
    done?: (error: Error | null, socket: Duplex) => void,
  ): Duplex | undefined {
    const [host, port, tls] = [options.host!, Number(options.port), options as ConnectionOptions];
    if (matchesNoProxy(this.#exempt, host, port)) return connect(tls);
    this.#tunnel(`${isIPv6(host) ? `[${host}]` : host}:${port}`)
      .then((socket) => connect({ ...tls, socket }))
      .then(
        (socket) => done?.(null, socket),
        (error: unknown) => {
          const message = `the proxy ${this.#proxy.host} (HTTPS_PROXY): ${rootCauseMessage(error)}`;
          done?.(new Error(message), undefined as never);
        },
      );
    return undefined;
  }

  #tunnel(target: string): Promise<Duplex> {
    const { origin, protocol, username, password } = this.#proxy;
    return new Promise((resolve, reject) => {
      const login = Buffer.from(decodeURIComponent(`${username}:${password}`)).toString('base64');
      const request = (protocol === 'https:' ? httpsRequest : httpRequest)(origin, {
        method: 'CONNECT',
        path: target,
        agent: false,
        ca: this.options.ca,
        // Node would otherwise check the proxy's certificate against the Host header.
        servername: '',
        timeout: this.#connectMs,
        headers: { host: target, ...(username && { 'proxy-authorization': `Basic ${login}` }) },
      });
      request.on('timeout', () => request.destroy(new Error(`no answer in ${this.#connectMs} ms`)));
      request.on('connect', ({ statusCode }, socket) => {
        if (statusCode === 200) return resolve(socket.setTimeout(0));
        socket.destroy();
        reject(new Error(`it answered ${statusCode} for ${target}`));
      });
      request.on('error', reject).end();
    });
  }
}
