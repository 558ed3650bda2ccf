import { mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { NotebookRenameTracker } from '../../../live/client/relay/notebook-renames.ts';
import { PlaceholderKernel } from '../../../live/client/relay/placeholder-kernel.ts';
import {
  KernelRelay,
  type RelayExitReason,
  type RelayedKernel,
  readConnectionFile,
} from '../../../live/client/relay/relay.ts';
import { VsCodeKernelResolver } from '../../../live/client/relay/vscode-kernel.ts';
import { isVsCodeConnectionFile } from '../../../live/client/relay/vscode-requests.ts';
import { RemoteKernel } from '../../../live/client/remote-kernel.ts';
import { findGatewayAddress } from '../../../live/client/running-systems.ts';
import { HostShortageError } from '../../../live/protocol/api/host-shortage.ts';
import { readNotebookIdentity } from '../../../live/protocol/notebook/notebook-identity.ts';
import { unwritableError } from '../../../util/files/output.ts';
import {
  getString,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { jupyterDataDirFor } from './jupyter-folder.ts';

/** Names that Jupyter accepts for a kernelspec. */
const NAME = /^[A-Za-z0-9._-]+$/;
/** Interval at which this process checks that its parent, the Jupyter client, is still alive. */
const PARENT_MS = 1_000;
/** Pause between requests for a kernel. The gateway itself waits `hostsMs` in each request. */
const RETRY_MS = 200;
const TOKEN_RETRY_MS = 3_000;
/**
 * How long `nbos kernelspec run` waits for an unreachable gateway. Eight hours let open notebooks
 * survive if the gateway is restarted within the working day.
 */
export const GATEWAY_RECONNECT_MS = 8 * 3_600_000;

function namedFolder(given: ParsedArguments): { name: string; folder: string } {
  const name = requireString(given, 'name');
  if (!NAME.test(name))
    throw new NbosError(
      'usage',
      `--name: expected letters, digits, ".", "_" and "-", found "${name}"`,
    );
  return { name, folder: join(jupyterDataDirFor(getString(given, 'prefix')), 'kernels', name) };
}

/**
 * `nbos kernelspec install`: writes a Jupyter kernelspec whose program, `nbos kernelspec run`,
 * forwards a local client's messages to a kernel on the gateway.
 */
export async function installKernelspec(given: ParsedArguments): Promise<void> {
  const { name, folder } = namedFolder(given);
  const spec = getString(given, 'spec') ?? '';
  const described = await describedSpec(spec);
  const url = process.env['NBOS_URL'];
  const program = [process.execPath, ...process.execArgv, resolve(process.argv[1]!)];
  const kernelspec = {
    argv: [
      ...program,
      'kernelspec',
      'run',
      '{connection_file}',
      ...(spec === '' ? [] : ['--spec', spec]),
      '--',
    ],
    display_name: `NotebookOS (${described.name})`,
    language: described.language,
    interrupt_mode: 'message',
    // `nbos_relay` tells a gateway not to offer this kernelspec, whose kernels would only connect
    // back to the gateway.
    metadata: { debugger: described.hasDebugger, nbos_relay: true },
    // Pin the kernelspec to the gateway in NBOS_URL, if set. Otherwise each new kernel connects to
    // the running gateway that this user started last.
    env: url ? { NBOS_URL: url } : {},
  };
  try {
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'kernel.json'), `${JSON.stringify(kernelspec, null, 2)}\n`);
  } catch (error) {
    throw unwritableError(folder, error);
  }
  printResult(given, `${folder}: installed; papermill in.ipynb out.ipynb -k ${name} uses it`, {
    name,
    folder,
  });
}

/** A kernelspec's display name and language. Assumes Python if the gateway is not running. */
async function describedSpec(
  spec: string,
): Promise<{ name: string; language: string; hasDebugger: boolean }> {
  const unknown = { name: spec || 'Python 3', language: 'python', hasDebugger: true };
  let client: AdminClient;
  try {
    client = new AdminClient(findGatewayAddress());
  } catch {
    return unknown;
  }
  interface Listed {
    default: string;
    kernelspecs: Record<
      string,
      { spec: { display_name: string; language: string; metadata?: { debugger?: unknown } } }
    >;
  }
  const listed = await client.json<Listed>('/api/kernelspecs').catch((error: NbosError) => {
    if (error.code === 'gateway-unreachable') return undefined;
    throw error;
  });
  if (listed === undefined) return unknown;
  const found = listed.kernelspecs[spec || listed.default];
  if (found === undefined)
    throw new NbosError(
      'usage',
      `--spec: the gateway has no kernelspec "${spec}"`,
      `It has ${Object.keys(listed.kernelspecs).join(', ')}.`,
    );
  const { display_name: name, language, metadata } = found.spec;
  return { name, language, hasDebugger: metadata?.debugger === true };
}

/** `nbos kernelspec uninstall`: deletes the kernelspec from Jupyter's data directory. */
export function uninstallKernelspec(given: ParsedArguments): Promise<void> {
  const { name, folder } = namedFolder(given);
  if (!statSync(folder, { throwIfNoEntry: false })?.isDirectory())
    throw new NbosError('file-not-found', `${folder}: no kernelspec is there`);
  try {
    rmSync(folder, { recursive: true });
  } catch (error) {
    throw unwritableError(folder, error);
  }
  printResult(given, `${folder}: removed`, { name, folder });
  return Promise.resolve();
}

/** `nbos kernelspec run FILE`: relays a connection file's sockets to a kernel of the gateway. */
export async function runKernelspecRelay(given: ParsedArguments): Promise<void> {
  const onNote = (text: string): void => printNote(given, `nbos: ${text}`);
  const { promise: end, resolve: resolveEnd } = Promise.withResolvers<RelayExitReason>();
  const file = requireString(given, 'file');
  const relay = new KernelRelay(readConnectionFile(file), {
    onNote,
    onShutdown: (restart) => resolveEnd(restart ? 'restart' : 'shutdown'),
  });
  await relay.open();
  const spec = getString(given, 'spec') ?? '';
  // Jupyter Server passes the notebook's path in JPY_SESSION_NAME.
  const name = process.env['JPY_SESSION_NAME'] ?? '';
  const onLost = (error: NbosError): void => {
    onNote(reasonOf(error));
    resolveEnd('kernel-lost');
  };
  const onGone = (): void => resolveEnd('client-gone');
  const wanted = {
    spec: spec || undefined,
    env: kernelVariables(),
    awayMs: GATEWAY_RECONNECT_MS,
    onLost,
  };
  const serve = async (
    kernel: RelayedKernel,
    close: (ending: RelayExitReason) => Promise<void>,
  ) => {
    process.removeAllListeners('SIGINT');
    process.on('SIGINT', () => relay.interrupt().catch((error: Error) => onNote(error.message)));
    for (const signal of ['SIGTERM', 'SIGHUP'])
      process.removeAllListeners(signal).once(signal, onGone);
    relay.attach(kernel);
    const ending = await end;
    await close(ending).catch((error: Error) => onNote(error.message));
    await relay.close();
    process.exit(ending === 'kernel-lost' ? 1 : 0);
  };
  if (isVsCodeConnectionFile(file) || process.env['JPY_PARENT_PID']) whenOrphaned(onGone);
  if (isVsCodeConnectionFile(file)) {
    const kernel = new VsCodeKernelResolver({
      relay,
      client: new AdminClient(findGatewayAddress()),
      wanted,
      language: async () => (await describedSpec(spec)).language,
      onNote,
      onFailure: onLost,
      onSuperseded: () => {
        onNote('another window has opened this notebook, and has its kernel now');
        onGone();
      },
    });
    return serve(kernel, (ending) => kernel.close(ending));
  }
  const notebook =
    name && (await NotebookRenameTracker.find(resolve(name), performance.timeOrigin));
  const renamed = async (): Promise<Record<string, string>> => {
    const path = notebook && (await notebook.locate());
    if (!path || path === resolve(name)) return {};
    onNote(`${name} was renamed to ${path} while its kernel started`);
    return { JPY_SESSION_NAME: path };
  };
  const create = async (): Promise<RemoteKernel> =>
    RemoteKernel.create(new AdminClient(findGatewayAddress()), {
      ...wanted,
      env: { ...wanted.env, ...(await renamed()) },
      successor: basename(file),
      notebook: notebook ? await readNotebookIdentity(await notebook.locate()) : undefined,
      onMessage: (channel, message, header) => relay.answer(channel, message, header),
    });
  const kernel = await create().catch(async (error: unknown) => {
    // Scripts get the error. A notebook would never show it: Jupyter just starts another relay.
    if (!notebook || !mayPass(error)) throw error;
    onNote(reasonOf(error));
    const language =
      error.code === 'token-invalid' ? 'python' : (await describedSpec(spec)).language;
    // A new login cannot replace the token in this process's environment.
    const waits = error.code !== 'token-invalid' || !process.env['NBOS_TOKEN'];
    const reason = waits
      ? reasonOf(error)
      : `${error.message}. Restart Jupyter with a valid NBOS_TOKEN, or without it after nbos login URL.`;
    const pending = new PlaceholderKernel(relay, language, reason, waits);
    relay.attach(pending);
    const started = await (waits ? Promise.race([end, retryCreate(create, pending)]) : end);
    if (typeof started !== 'string') return started;
    await relay.close();
    return process.exit(0);
  });
  if (notebook) void notebook.follow((path) => kernel.rename(path));
  // Jupyter restarts a kernel by starting a new relay process. Tell the gateway when this is a
  // restart, because the next relay's kernel must then start without the old variables.
  return serve(kernel, (ending) =>
    ending === 'client-gone' ? kernel.abandon() : kernel.close(ending === 'restart'),
  );
}

/** Whether the cause of an error can go away: hosts come up, or the user runs `nbos login`. */
function mayPass(error: unknown): error is NbosError {
  if (!(error instanceof NbosError)) return false;
  const needsLogin = error.code === 'token-invalid' || error.code === 'system-not-found';
  return needsLogin || error instanceof HostShortageError;
}

function reasonOf({ message, hint }: NbosError): string {
  return hint ? `${message}. ${hint}` : message;
}

/** Requests the kernel until it starts, for at most AWAY_MS. */
async function retryCreate(
  create: () => Promise<RemoteKernel>,
  pending: PlaceholderKernel,
): Promise<RemoteKernel> {
  const deadline = performance.now() + GATEWAY_RECONNECT_MS;
  for (;;) {
    try {
      const kernel = await create();
      pending.handOver(kernel);
      return kernel;
    } catch (error) {
      if (!mayPass(error) || performance.now() > deadline) throw error;
      pending.setReason(reasonOf(error));
      await delay(error.code === 'token-invalid' ? TOKEN_RETRY_MS : RETRY_MS);
    }
  }
}

function kernelVariables(): Record<string, string> {
  const own = Object.entries(process.env).filter(
    ([name]) => name.startsWith('KERNEL_') || name === 'JPY_SESSION_NAME',
  );
  return { KERNEL_WORKING_DIR: process.cwd(), ...(Object.fromEntries(own) as object) };
}

/** Calls `end` if the client that started this process exits without shutting it down. */
function whenOrphaned(end: () => void): void {
  const parent = process.ppid;
  setInterval(() => {
    if (process.ppid !== parent) end();
  }, PARENT_MS).unref();
}
