import { isAbsolute, normalize } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { NbosError } from '../../core/errors.ts';
import type {
  CellRecord,
  ClosedNotebook,
  EffectiveSettings,
  FaultRequest,
  HibernateRequest,
  HostSight,
  HostStatus,
  KernelStatus,
  MigrateAnswer,
  MigrateRequest,
  MonthlyUsage,
  QuotaChange,
  RecoverAnswer,
  RecoverRequest,
  SecretRecord,
  SystemStatus,
  TokenRecord,
  UserUsage,
} from '../protocol/api/admin-types.ts';
import { hibernationStepText, RESPOND_ASYNC } from '../protocol/api/hibernation-progress.ts';
import { withoutVsCodeIds } from '../protocol/api/vscode-session-path.ts';
import { MAX_MIGRATION_TIMEOUT_MS } from '../protocol/limit-definitions.ts';
import type { ForkAnswer, ForkRequest } from '../protocol/wire/fork.ts';
import { STANDBY_HEADER } from '../protocol/wire/gateway-leadership.ts';
import { fetchTrustOptions } from './certificate-trust.ts';
import { errorFromHttpResponse, gatewayUnreachableError } from './http-errors.ts';
import type { GatewayAddress } from './running-systems.ts';

/**
 * Default timeout of a request to the gateway. Slow requests, such as migrating a kernel or
 * downloading the event journal, have longer timeouts.
 */
const ANSWER_MS = 20_000;
const MIGRATION_MS = MAX_MIGRATION_TIMEOUT_MS + 5_000;
const JOURNAL_MS = 300_000;
const POLL_MS = 250;
/** A hibernation that is quicker than this shows no progress. */
const QUIET_MS = 2_000;

interface Wanted {
  method?: string;
  body?: unknown;
  headers?: Readonly<Record<string, string>>;
  timeoutMs?: number;
  signal?: AbortSignal | undefined;
}

/** Connection errors which mean that the request was never sent, so a retry is safe. */
const UNSENT = ['ECONNREFUSED', 'EHOSTUNREACH', 'ENETUNREACH', 'UND_ERR_CONNECT_TIMEOUT'];

/**
 * The HTTP client that commands use to call the gateway. Every failure is an NbosError. With two
 * gateways, it fails over to the one that leads.
 */
export class AdminClient {
  readonly #urls: string[];
  readonly token: string;
  readonly #trust = new Map<string, Promise<RequestInit>>();
  readonly #certificate: string | undefined;

  constructor(address: GatewayAddress & { certificate?: string | undefined }) {
    this.#certificate = address.certificate;
    this.#urls = address.url.split(',');
    this.token = address.token;
  }

  /** URL of the gateway to which requests go first, before any failover to a second gateway. */
  get url(): string {
    return this.#urls[0]!;
  }

  get isOneOfTwo(): boolean {
    return this.#urls.length > 1;
  }

  /** Switches to the other gateway, if there is one. */
  switchGateway(): void {
    this.#urls.push(this.#urls.shift()!);
  }

  settings(): Promise<EffectiveSettings> {
    return this.json('/nbos/settings');
  }

  status(): Promise<SystemStatus> {
    return this.json('/nbos/status');
  }

  /** Ids of all kernels, including shut-down kernels whose variables are still kept. */
  knownKernels(): Promise<string[]> {
    return this.json('/nbos/kernels');
  }

  cells(kernel: string): Promise<CellRecord[]> {
    return this.json(`/nbos/kernels/${kernel}/cells`);
  }

  /**
   * Fetches the outputs that a cell has produced so far, in the notebook file format (nbformat).
   */
  async outputs(
    kernel: string,
    msgId: string,
    { forFile = false } = {},
  ): Promise<readonly unknown[]> {
    const path = `/nbos/kernels/${kernel}/cells/${encodeURIComponent(msgId)}${forFile ? '?for=file' : ''}`;
    return (await this.json<{ outputs: unknown[] }>(path)).outputs;
  }

  migrate(kernel: string, body: MigrateRequest): Promise<MigrateAnswer> {
    const wanted = { method: 'POST', body, timeoutMs: MIGRATION_MS };
    return this.json(`/nbos/kernels/${kernel}/migrate`, wanted);
  }

  /** Resolves once the kernel has hibernated. `notify` gets each step that takes a while. */
  async sleep(
    kernel: string,
    body: HibernateRequest,
    notify?: (step: string) => void,
  ): Promise<void> {
    const wanted = { method: 'POST', body, headers: RESPOND_ASYNC, timeoutMs: MIGRATION_MS };
    await this.send(`/nbos/kernels/${kernel}/sleep`, wanted);
    for (let told = ''; ; await delay(POLL_MS)) {
      const { hibernation } = (await this.status()).kernels.find(({ id }) => id === kernel) ?? {};
      if (hibernation === undefined)
        throw new NbosError(
          'change-refused',
          `kernel ${kernel} was shut down while it hibernated, or the gateway has restarted`,
          '`nbos kernels` shows its state.',
        );
      const { refusal, elapsedMs } = hibernation;
      if (refusal !== undefined) throw new NbosError(refusal.code, refusal.message, refusal.hint);
      const step = hibernationStepText(hibernation);
      if (step === undefined) return;
      if (step !== told && elapsedMs >= QUIET_MS) notify?.((told = step));
    }
  }

  async shutDown(kernel: string, deletesVariables: boolean): Promise<void> {
    const wanted = { method: 'DELETE', timeoutMs: MIGRATION_MS };
    await this.send(`/api/kernels/${kernel}?${deletesVariables ? 'final' : 'stop'}`, wanted);
  }

  fork(kernel: string, body: ForkRequest): Promise<ForkAnswer> {
    const wanted = { method: 'POST', body, timeoutMs: MIGRATION_MS };
    return this.json(`/nbos/kernels/${kernel}/fork`, wanted);
  }

  recover(kernel: string, body: RecoverRequest): Promise<RecoverAnswer> {
    const wanted = { method: 'POST', body, timeoutMs: MIGRATION_MS };
    return this.json(`/nbos/kernels/${kernel}/recover`, wanted);
  }

  stopWaiting(kernel: string): Promise<RecoverAnswer> {
    const wanted = { method: 'POST', timeoutMs: MIGRATION_MS };
    return this.json(`/nbos/kernels/${kernel}/stop-waiting`, wanted);
  }

  changeHost(host: string, change: 'drain' | 'enable' | 'remove' | 'revoke'): Promise<HostStatus> {
    return this.json(`/nbos/hosts/${encodeURIComponent(host)}/${change}`, { method: 'POST' });
  }

  async fault(body: FaultRequest): Promise<void> {
    await this.send('/nbos/faults', { method: 'POST', body });
  }

  async resumeRenting(): Promise<void> {
    await this.json('/nbos/resume-renting', { method: 'POST' });
  }

  compareHosts(): Promise<HostStatus[]> {
    return this.json('/nbos/compare-hosts', { method: 'POST' });
  }

  workspaceSights(mark: string): Promise<HostSight[]> {
    return this.json('/nbos/workspace', { method: 'POST', body: { mark } });
  }

  tokens(): Promise<TokenRecord[]> {
    return this.json('/nbos/tokens');
  }

  /** Creates a token for the user `name`, valid for `days` days or for the gateway's default. */
  addToken(name: string, admin: boolean, days?: number, label?: string): Promise<TokenRecord> {
    return this.json('/nbos/tokens', { method: 'POST', body: { name, admin, days, label } });
  }

  /** Makes a token valid for `days` from now. */
  renewToken(name: string, label: string, days: number): Promise<TokenRecord> {
    const path = `/nbos/tokens/${encodeURIComponent(name)}/renew`;
    return this.json(path, { method: 'POST', body: { label, days } });
  }

  /**
   * Revokes the user's token with this `label`. Without `label`, removes the user altogether, and
   * also the user's kernels unless `keepsKernels` is set.
   */
  async removeToken(name: string, label?: string, keepsKernels = false): Promise<void> {
    const all = keepsKernels ? '?keepKernels' : '';
    const which = label === undefined ? all : `?label=${encodeURIComponent(label)}`;
    await this.send(`/nbos/tokens/${encodeURIComponent(name)}${which}`, { method: 'DELETE' });
  }

  /** Removes a user, and frees the name for the next person. */
  async releaseName(name: string, keepFiles: boolean): Promise<void> {
    const path = `/nbos/tokens/${encodeURIComponent(name)}/release`;
    await this.send(path, { method: 'POST', body: { keepFiles } });
  }

  closedNotebooks(): Promise<ClosedNotebook[]> {
    return this.json('/nbos/closed');
  }

  async deleteClosed(id: string): Promise<void> {
    await this.send(`/nbos/closed/${encodeURIComponent(id)}`, { method: 'DELETE' });
  }

  secrets(): Promise<SecretRecord[]> {
    return this.json('/nbos/secrets');
  }

  setSecret(name: string, value: string): Promise<SecretRecord> {
    return this.json(`/nbos/secrets/${name}`, { method: 'PUT', body: { value } });
  }

  async removeSecret(name: string): Promise<void> {
    await this.send(`/nbos/secrets/${name}`, { method: 'DELETE' });
  }

  users(): Promise<UserUsage[]> {
    return this.json('/nbos/users');
  }

  /** GPU-hours per user and month. `from` and `to` are inclusive; omit either for an open range. */
  usage(dates: { from?: string; to?: string }): Promise<MonthlyUsage[]> {
    return this.json(`/nbos/usage?${new URLSearchParams(dates)}`);
  }

  setQuota(name: string, body: QuotaChange): Promise<UserUsage> {
    return this.json(`/nbos/users/${encodeURIComponent(name)}`, { method: 'PUT', body });
  }

  /** Downloads the gateway's journal of scheduling events, as newline-delimited JSON. */
  journal(): Promise<string> {
    return this.send('/nbos/journal', { timeoutMs: JOURNAL_MS });
  }

  /**
   * Downloads the gateway's event journal one file at a time, newest first, as newline-delimited
   * JSON. Only admins see other users' names in the events.
   */
  async *journalParts(): AsyncGenerator<string> {
    for (const { name } of (await this.json<{ name: string }[]>('/nbos/parts')).reverse()) {
      const text = await this.send(`/nbos/parts/${name}`, { timeoutMs: JOURNAL_MS });
      if (text !== '') yield text;
    }
  }

  async json<T>(path: string, wanted: Wanted = {}): Promise<T> {
    const text = await this.send(path, wanted);
    try {
      return JSON.parse(text) as T;
    } catch {
      throw new NbosError(
        'gateway-unreachable',
        `${this.url}${path} sent a response that is not JSON`,
        'Check that NBOS_URL is the URL of a NotebookOS gateway.',
      );
    }
  }

  /**
   * Sends a request, with failover. Resolves with the answer's body.
   * @throws NbosError for a status of 400 or above
   */
  async send(path: string, wanted: Wanted = {}, others = this.#urls.length - 1): Promise<string> {
    const limit = AbortSignal.timeout(wanted.timeoutMs ?? ANSWER_MS);
    const signal = wanted.signal === undefined ? limit : AbortSignal.any([limit, wanted.signal]);
    const headers = { ...wanted.headers };
    if (wanted.body !== undefined) headers['content-type'] = 'application/json';
    let answer: Response;
    let text: string;
    try {
      answer = await this.#fetch(path, {
        method: wanted.method ?? 'GET',
        headers,
        signal,
        ...(wanted.body === undefined ? {} : { body: JSON.stringify(wanted.body) }),
      });
      text = await answer.text();
    } catch (error) {
      const { code = '' } = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
      if (others > 0 && UNSENT.includes(code)) return this.#sendToNext(path, wanted, others);
      throw gatewayUnreachableError(this.url, error);
    }
    if (others > 0 && answer.headers.has(STANDBY_HEADER))
      return this.#sendToNext(path, wanted, others);
    if (answer.status >= 400) throw errorFromHttpResponse(this.url, path, answer.status, text);
    return text;
  }

  /** The bytes of an answer of any size. `fetch` gives up when they stall for five minutes. */
  async download(path: string, signal: AbortSignal): Promise<AsyncIterable<Uint8Array>> {
    const answer = await this.#fetch(path, { signal }).catch((error) => {
      throw gatewayUnreachableError(this.url, error);
    });
    if (!answer.ok) throw errorFromHttpResponse(this.url, path, answer.status, await answer.text());
    return answer.body!;
  }

  async #fetch(path: string, init: RequestInit): Promise<Response> {
    const { url, token } = this;
    if (!this.#trust.has(url)) this.#trust.set(url, fetchTrustOptions(url, this.#certificate));
    const headers = { ...init.headers, ...(token !== '' && { authorization: `token ${token}` }) };
    return fetch(url + path, { ...(await this.#trust.get(url)), ...init, headers });
  }

  #sendToNext(path: string, wanted: Wanted, others: number): Promise<string> {
    this.switchGateway();
    return this.send(path, wanted, others - 1);
  }
}

type Fits = (kernel: KernelStatus, word: string) => boolean;

/** Tests of whether a name that the user typed identifies a kernel, in order of precedence. */
const WAYS: readonly Fits[] = [
  ({ id }, word) => id === word,
  ({ path }, word) => path !== '' && path === word,
  ({ id, path }, word) => id.startsWith(word) || endsWithPath(path, word),
  // Let an absolute path match by suffix: the gateway's paths are relative to the workspace.
  ({ path }, word) => isAbsolute(word) && endsWithPath(word, path),
  ({ path }, word) => endsWithPath(withoutVsCodeIds(path), word),
];

/**
 * Finds a kernel by its id, a prefix of its id, its notebook's path or a suffix of that path. The
 * path may begin with `server:`, as for `nbos exec`.
 * @throws NbosError kernel-unknown, also if several match
 */
export function findKernelByName(kernels: readonly KernelStatus[], word: string): KernelStatus {
  const named = normalize(word.replace(/^server:/, ''));
  for (const fits of WAYS) {
    const fitting = kernels.filter((kernel) => fits(kernel, named));
    if (fitting.length === 1) return fitting[0]!;
    if (fitting.length > 1)
      throw new NbosError(
        'kernel-unknown',
        `"${word}" fits ${fitting.length} kernels`,
        `Name one of ${fitting.map(({ id, path }) => `${id.slice(0, 13)} ${withoutVsCodeIds(path)}`.trim()).join(', ')}.`,
      );
  }
  throw new NbosError(
    'kernel-unknown',
    `no kernel is named "${word}"`,
    kernels.length === 0 ? 'None exist.' : 'nbos kernels lists them.',
  );
}

function endsWithPath(path: string, end: string): boolean {
  return end !== '' && (path === end || path.endsWith(`/${end}`));
}
