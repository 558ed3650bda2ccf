import { readFileSync } from 'node:fs';
import { Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { inspect } from 'node:util';
import Docker from 'dockerode';
import { NbosError } from '../../../core/errors.ts';
import { withTimeout } from '../../../util/async/with-timeout.ts';
import { findStockImage } from './container-constants.ts';
import { CONTAINER_ENGINE_LIMITS, type EngineLimits } from './limits.ts';

const DEFAULT_SOCKET = 'unix:///var/run/docker.sock';

type Variables = Readonly<Record<string, string | undefined>>;

/** Client of a container engine's API, with timeouts and readable errors. */
export class ContainerEngineClient {
  /** The engine's address, for messages. */
  readonly place: string;
  readonly limits: EngineLimits;
  readonly docker: Docker;
  /** A client without a timeout, for builds and for waiting until a container exits. */
  readonly withoutTimeout: Docker;

  constructor(place: string, options: Docker.DockerOptions, limits: Partial<EngineLimits> = {}) {
    this.limits = { ...CONTAINER_ENGINE_LIMITS, ...limits };
    this.place = place;
    // No keep-alive: a reused connection would hide that the engine is gone or now denies access.
    const Agent = options.protocol === 'https' ? HttpsAgent : HttpAgent;
    // For each request docker-modem formats the whole HTTP agent, even with its debug log off.
    // With the sockets of ten containers, the formatting took half a core.
    const agent = Object.assign(new Agent({ keepAlive: false }), { [inspect.custom]: () => place });
    const own = { ...options, agent };
    this.docker = new Docker({ ...own, timeout: this.limits.engineMs });
    this.withoutTimeout = new Docker(own);
  }

  /**
   * Runs an API call with a timeout. Rejects `engine-absent`, `engine-denied`, `engine-failed`, or
   * `image-missing` if `image` is given and missing.
   */
  async ask<T>(
    what: string,
    call: (docker: Docker) => Promise<T>,
    { ms = this.limits.engineMs, image = '' } = {},
  ): Promise<T> {
    try {
      return await withTimeout(
        call(ms > this.limits.engineMs ? this.withoutTimeout : this.docker),
        ms,
        () => Object.assign(new Error(`no answer within ${ms} ms`), { code: 'ETIMEDOUT' }),
      );
    } catch (error) {
      throw engineError(this.place, what, error, image);
    }
  }

  /** Waits without a timeout for a container's exit code. Rejects if the connection ends first. */
  exitCode(id: string): Promise<number> {
    const request = {
      path: `/containers/${id}/wait?`,
      method: 'POST',
      // The engine sends the response headers at once, and the body when the container exits. Only
      // reading the response as a stream reveals a connection that breaks in between.
      isStream: true,
      statusCodes: { 200: true, 404: 'no such container', 500: 'server error' },
    };
    return new Promise((resolve, reject) => {
      this.withoutTimeout.modem.dial(request, (error: unknown, answer: unknown) => {
        if (error) reject(error);
        else
          text(answer as NodeJS.ReadableStream)
            .then((body) => (JSON.parse(body) as { StatusCode: number }).StatusCode)
            .then(resolve, reject);
      });
    });
  }
}

/**
 * Creates a client for `unix:///PATH` or `tcp://HOST:PORT`, without connecting. '' means
 * DOCKER_HOST, else the default socket. Throws `usage` for any other address.
 */
export function createEngineClient(
  address: string,
  env: Variables,
  limits?: Partial<EngineLimits>,
): ContainerEngineClient {
  const place = address || env['DOCKER_HOST'] || DEFAULT_SOCKET;
  const socket = /^unix:\/\/(\/.+)$/.exec(place)?.[1];
  if (socket !== undefined) return new ContainerEngineClient(place, { socketPath: socket }, limits);
  const url = /^(tcp|https?):\/\/[^/]+\/?$/.test(place) ? new URL(place) : undefined;
  if (url === undefined || url.port === '')
    throw new NbosError(
      'usage',
      `container engine ${place}: expected unix:///PATH or tcp://HOST:PORT`,
      `Most engines listen on ${DEFAULT_SOCKET}.`,
    );
  const secrets = env['DOCKER_TLS_VERIFY'] ? certificates(env['DOCKER_CERT_PATH'] ?? '') : {};
  const protocol = url.protocol === 'https:' || 'ca' in secrets ? 'https' : 'http';
  return new ContainerEngineClient(
    place,
    { host: url.hostname, port: Number(url.port), protocol, ...secrets },
    limits,
  );
}

function certificates(folder: string): { ca: string; cert: string; key: string } {
  const read = (name: string): string => {
    try {
      return readFileSync(join(folder, name), 'utf8');
    } catch {
      throw new NbosError(
        'engine-denied',
        `${join(folder, name)} cannot be read, which DOCKER_TLS_VERIFY asks for`,
        'Set DOCKER_CERT_PATH to the folder with ca.pem, cert.pem and key.pem.',
      );
    }
  };
  return { ca: read('ca.pem'), cert: read('cert.pem'), key: read('key.pem') };
}

/** HTTP status of an engine's error response, or 0 for other errors. */
export function engineErrorStatus(error: unknown): number {
  const cause = error instanceof NbosError ? error.cause : error;
  return (cause as { statusCode?: number } | undefined)?.statusCode ?? 0;
}

function engineError(place: string, what: string, error: unknown, image: string): NbosError {
  if (error instanceof NbosError) return error;
  const {
    code = '',
    statusCode = 0,
    message,
  } = error as Error & {
    code?: string;
    statusCode?: number;
  };
  const mapped = mappedError(place, what, { code, statusCode, message }, image);
  mapped.cause = error;
  return mapped;
}

function mappedError(
  place: string,
  what: string,
  { code, statusCode, message }: { code: string; statusCode: number; message: string },
  image: string,
): NbosError {
  if (code === 'EACCES' || code === 'EPERM')
    return new NbosError(
      'engine-denied',
      `container engine ${place}: permission denied`,
      'Add this user to the group of the socket (sudo usermod -aG docker "$USER") and log in ' +
        'again; whoever is in it can act as root. Leave the mode of the socket as it is.',
    );
  if (statusCode === 0)
    return new NbosError(
      'engine-absent',
      `container engine ${place}: ${what}: ${message}`,
      'Start Docker (sudo systemctl start docker), or name another engine with --docker.',
    );
  const reason = message.replace(/^\(HTTP code \d+\) /, '').trim();
  if (statusCode === 404 && image !== '' && /no such image/i.test(reason))
    return imageMissingError(place, image);
  return new NbosError(
    'engine-failed',
    `container engine ${place}: ${what}: ${reason}`,
    'Its log has more (journalctl -u docker).',
  );
}

export function imageMissingError(place: string, image: string): NbosError {
  const build = `nbos image build${findStockImage(image) ? ` --tag ${image}` : ''}`;
  return new NbosError(
    'image-missing',
    `container engine ${place} has no image ${image}`,
    `Make it with \`${build}\`, get it with \`docker pull\`, or name another with --image.`,
  );
}

/** Refuses an engine in which no kernel would start. @throws NbosError engine-failed */
export function assertEngineUsable(
  { place }: ContainerEngineClient,
  info: { SecurityOptions?: readonly string[] | null | undefined; BuildahVersion?: unknown },
): void {
  // Only Podman reports this field.
  if (info.BuildahVersion !== undefined)
    throw new NbosError(
      'engine-failed',
      `container engine ${place}: it is Podman, whose API does not take the seccomp profile of kernels`,
      'Use Docker Engine 20.10 or later.',
    );
  if (info.SecurityOptions?.some((option) => /name=(rootless|userns)/.test(option)))
    throw new NbosError(
      'engine-failed',
      `container engine ${place}: it is rootless or remaps users: kernels could not use their sockets`,
      "Use an engine that runs as root without userns-remap; kernels in it don't run as root.",
    );
}
