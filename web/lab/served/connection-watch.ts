import { pageConnection, REACH_TEXTS, type Reach } from '../../page-connection.ts';
import type { Application, LabModules, LabSocketConnection } from '../jupyterlab-types.ts';
import { HeldTerminalKeys } from './held-terminal-keys.ts';

const RETRY_MS = 1_000;
const UNREACHABLE = 'The server is not responding. Keep this page open: it reconnects by itself.';
const SIGNED_OUT = 'You are signed out, or your token has expired. To save your work, ';
const SIGNED_IN = 'You are signed in again. Save your work, and then reload this page.';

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
  const connection = pageConnection();
  let shown: Reach = 'ok';
  let wasSignedOut = false;
  /** the connections that have yet to be renewed since the gateway came back */
  let broken: LabSocketConnection[] = [];
  const show = (...parts: (string | Node)[]): void =>
    document.body.appendChild(banner).replaceChildren(...parts);
  const keys = new HeldTerminalKeys(() =>
    shown === 'signed-out' ? keys.drop() : void connection.checkReach(),
  );
  connection.reach.subscribe((reach) => {
    if (reach === shown) return;
    shown = reach;
    wasSignedOut ||= reach === 'signed-out';
    if (reach === 'signed-out') keys.drop();
    if (reach === 'unreachable') show(UNREACHABLE);
    else if (reach === 'signed-out') show(SIGNED_OUT, link);
    else if (wasSignedOut) show(SIGNED_IN);
    else {
      if (reach === 'ok') banner.remove();
      else show(REACH_TEXTS[reach]);
      broken = reconnectIdle(connectionsOf(app));
    }
  });
  // JupyterLab reports a lost login as a dead kernel.
  const dismissFalseAlarm = async (_: unknown, status: unknown): Promise<void> => {
    if (status === 'dead' && (await connection.checkReach()) === 'signed-out') lab.Dialog.flush();
  };
  app.docRegistry.addWidgetExtension('Notebook', {
    createNew: ({ sessionContext }) => void sessionContext.statusChanged.connect(dismissFalseAlarm),
  });
  setInterval(() => {
    for (const { content } of app.shell.widgets('main'))
      if (content?.session?.send) keys.guard(content.session);
    if (shown === 'signed-out') keys.drop();
    broken = reconnectIdle(broken);
  }, RETRY_MS);
}
