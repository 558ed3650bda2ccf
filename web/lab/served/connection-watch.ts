import type { Application, LabModules, LabSocketConnection } from '../jupyterlab-types.ts';
import { HeldTerminalKeys } from './held-terminal-keys.ts';

const CHECK_MS = 5_000;
const RETRY_MS = 1_000;
const UNREACHABLE = 'The server is not responding. Keep this page open: it reconnects by itself.';
const SIGNED_OUT = 'You are signed out, or your token has expired. To save your work, ';
const SIGNED_IN = 'You are signed in again. Save your work, and then reload this page.';

type Reach = 'ok' | 'unreachable' | 'signed-out';

async function reachOf(base: string): Promise<Reach> {
  const asked = fetch(`${base}api/me`, { signal: AbortSignal.timeout(CHECK_MS) });
  const status = (await asked.catch(() => undefined))?.status;
  // An address that has sent many refused tokens gets 429 in place of 403.
  if (status === 403 || status === 429) return 'signed-out';
  return status === 200 ? 'ok' : 'unreachable';
}

/** The WebSockets of the open notebooks, consoles and terminals. */
function connectionsOf(app: Application): LabSocketConnection[] {
  return [...app.shell.widgets('main')].flatMap(
    ({ sessionContext, content }) => sessionContext?.session?.kernel ?? content?.session ?? [],
  );
}

/**
 * Reconnects the connections that wait for their next attempt, and returns those in the middle of
 * one. Replacing a socket that is just opening would drop the replies that the gateway sends first.
 */
function reconnectIdle(connections: readonly LabSocketConnection[]): LabSocketConnection[] {
  const down = connections.filter(
    (each) => !each.isDisposed && each.connectionStatus !== 'connected',
  );
  const opening = down.filter(({ _ws }) => (_ws?.readyState ?? WebSocket.CLOSED) <= WebSocket.OPEN);
  for (const each of down) if (!opening.includes(each)) each.reconnect().catch(console.warn);
  return opening;
}

/**
 * Shows a banner while the gateway is unreachable or the login is lost. JupyterLab's notifications
 * cannot do that: they first load a script, which needs both. Reconnects when the gateway is back,
 * because JupyterLab waits up to a minute between attempts, and gives up after seven.
 */
export function watchGatewayConnection(lab: LabModules, app: Application, base: string): void {
  const banner = Object.assign(document.createElement('div'), { className: 'nbos-Banner' });
  banner.setAttribute('role', 'alert');
  const link = Object.assign(document.createElement('a'), {
    textContent: 'sign in again in a new tab.',
    href: base,
    target: '_blank',
  });
  let [reach, wasSignedOut, checkedAt]: [Reach, boolean, number] = ['ok', false, Date.now()];
  /** the connections that have yet to be renewed since the gateway came back */
  let broken: LabSocketConnection[] = [];
  const show = (...parts: (string | Node)[]): void =>
    document.body.appendChild(banner).replaceChildren(...parts);
  const keys = new HeldTerminalKeys(() => (reach === 'signed-out' ? keys.drop() : void check()));
  const check = async (): Promise<void> => {
    const now = await reachOf(base);
    const before = reach;
    [reach, checkedAt] = [now, Date.now()];
    wasSignedOut ||= now === 'signed-out';
    if (now === 'signed-out') keys.drop();
    if (now === before) return;
    if (now === 'unreachable') show(UNREACHABLE);
    else if (now === 'signed-out') show(SIGNED_OUT, link);
    else if (wasSignedOut) show(SIGNED_IN);
    else {
      banner.remove();
      broken = connectionsOf(app);
    }
  };
  // JupyterLab reports a lost login as a dead kernel.
  const dismissFalseAlarm = (_: unknown, status: unknown): void => {
    if (status === 'dead') void check().then(() => reach === 'signed-out' && lab.Dialog.flush());
  };
  app.docRegistry.addWidgetExtension('Notebook', {
    createNew: ({ sessionContext }) => void sessionContext.statusChanged.connect(dismissFalseAlarm),
  });
  const poll = (): void => {
    for (const { content } of app.shell.widgets('main'))
      if (content?.session?.send) keys.guard(content.session);
    const isBroken = connectionsOf(app).some((each) => each.connectionStatus === 'connecting');
    const isDue = !document.hidden && Date.now() - checkedAt >= CHECK_MS;
    const checking = isDue || isBroken || reach === 'unreachable' ? check() : Promise.resolve();
    void checking.finally(() => {
      broken = reconnectIdle(broken);
      setTimeout(poll, RETRY_MS);
    });
  };
  poll();
}
