import { NbosError } from '../core/errors.ts';

/** Request timeout. An action may have to wait for a process to start on another host. */
const LIMIT_MS = 130_000;

/** The gateway has answered with an error. */
export class GatewayResponseError extends NbosError {
  /** the gateway's error code */
  readonly refusal: string | undefined;

  constructor(message: string, refusal: string | undefined) {
    super('request-refused', message);
    this.refusal = refusal;
  }
}

/**
 * Sends a request to the gateway. It is authenticated by the page's cookie, which the gateway
 * accepts only from its own pages.
 * @returns the parsed response, or undefined if it is empty
 * @throws NbosError with a message for the user
 */
export async function requestGateway<T>(
  path: string,
  method = 'GET',
  body?: unknown,
  headers: Readonly<Record<string, string>> = {},
): Promise<T> {
  // A Jupyter Server that forwards the request wants its XSRF cookie repeated in a header.
  const xsrf = /\b_xsrf=([^;]*)/.exec(globalThis.document?.cookie ?? '')?.[1];
  const asked = fetch(path, {
    method,
    signal: AbortSignal.timeout(LIMIT_MS),
    headers: {
      ...(xsrf && { 'x-xsrftoken': xsrf }),
      ...(body !== undefined && { ...headers, 'content-type': 'application/json' }),
    },
    ...(body !== undefined && { body: JSON.stringify(body) }),
  });
  const response = await asked.catch(() => undefined);
  const text = await response?.text().catch(() => undefined);
  if (response === undefined || text === undefined)
    throw new NbosError('gateway-unreachable', 'The gateway is not responding.');
  const answer = (text.startsWith('{') || text.startsWith('[') ? JSON.parse(text) : undefined) as T;
  if (response.ok) return answer;
  const {
    message = `error ${response.status}`,
    reason,
    hint = reason ?? '',
    code,
  } = Object(answer) as RefusalBody;
  throw new GatewayResponseError(
    [message, hint].filter(Boolean).join(message.includes('\n') ? '\n' : '. '),
    code,
  );
}

interface RefusalBody {
  code?: string;
  reason?: string | null;
  message?: string;
  hint?: string;
}
