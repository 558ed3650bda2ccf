import type { Application, Lab } from '../jupyterlab.ts';

const CHECK_MS = 5_000;
const SIGNED_OUT = 'You are signed out, or your token has expired. To save your work, ';
const SIGNED_IN = 'You are signed in again. Save your work, and then reload this page.';

/**
 * Explains a lost login, which JupyterLab would report as a dead kernel and a failed save. Its own
 * notifications cannot do that: they first load a script, which needs the login.
 */
export function watchSignIn(lab: Lab, app: Application, base: string): void {
  const banner = Object.assign(document.createElement('div'), { className: 'nbos-Banner' });
  banner.setAttribute('role', 'alert');
  const link = Object.assign(document.createElement('a'), {
    textContent: 'sign in again in a new tab.',
    href: base,
    target: '_blank',
  });
  const check = async (): Promise<boolean> => {
    const { status } = await fetch(`${base}api/me`, { signal: AbortSignal.timeout(CHECK_MS) });
    // An address that has sent many refused tokens gets 429 in place of 403.
    const isSignedOut = status === 403 || status === 429;
    if (isSignedOut && !link.isConnected)
      document.body.appendChild(banner).replaceChildren(SIGNED_OUT, link);
    else if (status === 200 && link.isConnected) banner.replaceChildren(SIGNED_IN);
    return isSignedOut;
  };
  const dismissFalseAlarm = (_: unknown, status: unknown): void => {
    if (status === 'dead') check().then((isOut) => isOut && lab.Dialog.flush(), console.warn);
  };
  app.docRegistry.addWidgetExtension('Notebook', {
    createNew: ({ sessionContext }) => void sessionContext.statusChanged.connect(dismissFalseAlarm),
  });
  // Ignore network errors: JupyterLab shows its own dialog when the gateway is unreachable.
  setInterval(() => document.hidden || check().catch(() => undefined), CHECK_MS);
}
