import pLimit from 'p-limit';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import type { JournalLine } from '../../core/record/journal.ts';
import { basisFromJson } from '../../sim/recorded/what-if-input.ts';
import { JournalFollower } from './journal-follower.ts';
import type { PageToWorkerMessage, WorkerToPageMessage } from './messages.ts';
import type { JournalPartInfo } from './past-views.ts';
import { knownPolicies, registerPolicy } from './policy-registry.ts';

/** The parts of the worker's global scope that this file uses. */
interface Surroundings {
  postMessage(message: WorkerToPageMessage): void;
  onmessage: ((event: MessageEvent<PageToWorkerMessage>) => void) | null;
}

const TICK_MS = 100;
/** Reconnect after this much silence. The gateway sends a heartbeat every 10 s. */
const SILENT_MS = 25_000;
const AGAIN_MS = 2_000;

const page = self as unknown as Surroundings;
const notify = (message: WorkerToPageMessage): void => page.postMessage(message);

async function asked(path: string): Promise<Response> {
  const response = await fetch(`../nbos/${path}`).catch(() => undefined);
  if (response === undefined) throw new NbosError('link-lost', 'The gateway is not responding');
  if (!response.ok)
    throw new NbosError('link-lost', `The gateway returned ${response.status} for ${path}`);
  return response;
}

/** Formats an error for the user. */
function sentence(error: unknown): string {
  if (!(error instanceof NbosError)) return String(error);
  const { message, hint } = error;
  return `${message[0]!.toUpperCase()}${message.slice(1)}. ${hint}`;
}

const follower = new JournalFollower({
  list: async () => (await (await asked('parts')).json()) as JournalPartInfo[],
  lines: async (part) => {
    const text = await (await asked(`parts/${part}`)).text();
    // Parsing one array is faster than parsing each line.
    return JSON.parse(`[${text.trimEnd().replaceAll('\n', ',')}]`) as JournalLine[];
  },
  basis: async () => {
    const response = await fetch('../nbos/what-if-basis');
    const text = await response.text();
    if (!response.ok) throw new NbosError('link-lost', text);
    return basisFromJson(text);
  },
  notify,
  now: () => Date.now(),
});

let position = '';
let heardAt = 0;
let stream: EventSource | undefined;

function connect(): void {
  stream?.close();
  heardAt = Date.now();
  const from = position === '' ? '' : `?from=${position}`;
  stream = new EventSource(`../nbos/stream${from}`);
  stream.onopen = () => {
    notify({ trouble: '' });
    // Retry a request for a past moment that may have failed while disconnected.
    follower.asked({});
  };
  stream.onmessage = ({ data, lastEventId }: MessageEvent<string>) => {
    heardAt = Date.now();
    position = lastEventId;
    void batchQueue(() => take(lastEventId.split(':')[0]!, data));
  };
  stream.addEventListener('beat', ({ data }: MessageEvent<string>) => {
    heardAt = Date.now();
    follower.heartbeat(Number(data));
    if (code === undefined) void rememberCode();
  });
  stream.addEventListener('end', () => {
    heardAt = Date.now();
    follower.end();
  });
  stream.onerror = () => {
    notify({ trouble: 'The gateway is not responding. This page will reconnect.' });
    // EventSource reconnects by itself, except after an HTTP error.
    if (stream?.readyState === EventSource.CLOSED) void refused();
  };
}

/** Says why the gateway has refused the stream, and tries again in a while. */
async function refused(): Promise<void> {
  const leave = new AbortController();
  const response = await fetch('../nbos/stream', { signal: leave.signal }).catch(() => undefined);
  if (response !== undefined && !response.ok) {
    // A proxy in front of the gateway may send an error that is not JSON.
    const { message = `The gateway returned an error (${response.status})`, reason = '' } =
      (await response.json().catch(() => ({}))) as { message?: string; reason?: string };
    notify({ trouble: `${message}. ${reason}` });
  }
  leave.abort();
  setTimeout(() => stream?.readyState === EventSource.CLOSED && connect(), AGAIN_MS);
}

/**
 * Downloads this worker's own script, which changes when the gateway is upgraded. Returns undefined
 * on any error, so that a proxy's error page is not mistaken for a new version.
 */
async function ownCode(): Promise<string | undefined> {
  const response = await fetch(location.href, { cache: 'no-store' }).catch(() => undefined);
  return response?.ok ? response.text().catch(() => undefined) : undefined;
}

/**
 * The source code of this worker, fetched at the gateway's first heartbeat. It is compared with the
 * served code after a gateway restart, to detect an upgrade.
 */
let code: string | undefined;
let epochMs = 0;
const batchQueue = pLimit(1);

async function rememberCode(): Promise<void> {
  const text = await ownCode();
  code ??= text;
}

/**
 * Applies a batch of streamed journal lines. The caller queues the batches, so that they stay in
 * order while this function downloads a custom policy.
 */
async function take(part: string, data: string): Promise<void> {
  try {
    const lines = JSON.parse(data) as JournalLine[];
    for (const line of lines)
      if (line.t === 'start') {
        // Only a what-if needs the policy, and says so if it is missing.
        await learn(line.policy).catch(() => undefined);
        const isRestarted = epochMs !== 0 && epochMs !== line.epochMs;
        if (isRestarted && code !== undefined && ((await ownCode()) ?? code) !== code)
          notify({ isOutdated: true });
        epochMs = line.epochMs;
      }
    follower.take(part, lines);
  } catch (error) {
    const isOutdated = error instanceof NbosError && error.code === 'format-version';
    notify({ trouble: sentence(error), isOutdated });
  }
}

async function learn(policy: string): Promise<void> {
  if (knownPolicies.has(policy)) return;
  const place = new URL('policy.js', location.href).href;
  const { default: found } = (await import(place)) as { default: Policy };
  registerPolicy(policy, found);
}

page.onmessage = ({ data }) => {
  if (data.isHidden === true) {
    stream?.close();
    stream = undefined;
  } else if (data.isHidden === false) connect();
  else follower.asked(data);
};
connect();
setInterval(() => {
  if (stream === undefined) return;
  if (Date.now() - heardAt > SILENT_MS) connect();
  void follower.tick().catch((error) => notify({ trouble: sentence(error) }));
}, TICK_MS);
