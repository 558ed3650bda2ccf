import { ERROR_CODES, type ErrorCode, NbosError } from '../../core/errors.ts';
import { HOST_SHORTAGE_HINT, HostShortageError } from '../protocol/api/host-shortage.ts';

/** What went wrong with TLS and what to do, by the codes of Node and OpenSSL. */
const TLS_FAILURES: readonly [code: RegExp, what: string, hint: string][] = [
  [
    /^CERT_(HAS_EXPIRED|NOT_YET_VALID)$/,
    'has a certificate that is not valid now',
    "Renew it, or check this machine's clock.",
  ],
  [
    /^ERR_TLS_CERT_ALTNAME_INVALID$/,
    'has a certificate for another name',
    "Use a name of that certificate in NBOS_URL, or in the gateway's --url.",
  ],
  [
    /SELF_SIGNED|^UNABLE_TO_(GET|VERIFY)_|^CERT_|^INVALID_(CA|PURPOSE)$/,
    'has a certificate that this machine does not trust',
    'Set NODE_EXTRA_CA_CERTS to the PEM file of its authority, or to the certificate itself, or give it to nbos login --certificate.',
  ],
  [
    /^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH)/,
    'does not speak TLS',
    'Try http:// for https://.',
  ],
];

const START_IT =
  'If it is restarting, try again. Otherwise start it with nbos up, or set NBOS_URL to where it is.';

/** Converts a failure to get any response into an error with advice for the user. */
export function gatewayUnreachableError(url: string, error: unknown, advice = START_IT): NbosError {
  const { name, cause, message } = error as Error & { cause?: NodeJS.ErrnoException };
  if (name === 'TimeoutError')
    return new NbosError('gateway-unreachable', `${url} does not answer in time`, 'Try again.');
  if (name === 'AbortError') return new NbosError('interrupted', 'the request was stopped');
  const code = cause?.code ?? (error as NodeJS.ErrnoException).code;
  const [, what, hint] = TLS_FAILURES.find(([codes]) => codes.test(code ?? '')) ?? [];
  if (what !== undefined)
    return new NbosError('gateway-unreachable', `${url} ${what}: ${code}`, hint);
  return new NbosError(
    'gateway-unreachable',
    `nothing answers at ${url}: ${code ?? cause?.message ?? message}`,
    advice,
  );
}

/** An error response without one of our error codes, such as a proxy's. */
export class HttpFailure extends NbosError {
  readonly httpStatus: number;

  constructor(httpStatus: number, message: string, hint: string) {
    super('request-refused', message, hint);
    this.httpStatus = httpStatus;
  }
}

/** Converts an HTTP error response into an error with advice for the user. */
export function errorFromHttpResponse(
  url: string,
  path: string,
  status: number,
  text: string,
): NbosError {
  const body = told(text);
  const code = typeof body['code'] === 'string' ? body['code'] : '';
  const message = typeof body['message'] === 'string' ? body['message'] : '';
  const hint = String(body['hint'] ?? body['reason'] ?? '');
  if (status === 401 || (status === 403 && (message === '' || message === 'Forbidden')))
    return new NbosError(
      'token-invalid',
      `${url} does not accept this token`,
      'Give nbos login URL, or NBOS_TOKEN, the token from your administrator or from nbos up.',
    );
  // Gateways up to 0.3.0 send no `kind`.
  if (body['kind'] === HostShortageError.KIND || hint.startsWith(HOST_SHORTAGE_HINT))
    return new HostShortageError(message, hint);
  if (Object.hasOwn(ERROR_CODES, code))
    return new NbosError(code as ErrorCode, message || text, hint);
  if (status === 404 && /^\/(nbos|api)\/kernels\//.test(path))
    return new NbosError(
      'kernel-unknown',
      message || `${url} knows no such kernel or cell`,
      'nbos kernels lists the kernels.',
    );
  return new HttpFailure(
    status,
    `${url}${path} answered ${status}${message === '' ? '' : `: ${message}`}`,
    hint,
  );
}

function told(text: string): Record<string, unknown> {
  try {
    const body = JSON.parse(text) as unknown;
    return typeof body === 'object' && body !== null ? (body as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}
