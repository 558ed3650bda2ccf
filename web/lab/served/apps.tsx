import { render } from 'preact';
import { appPath, type ListeningPort } from '../../../live/protocol/api/apps.ts';
import { requestGateway } from '../../gateway-request.ts';
import { showLabDialog } from '../dialog.ts';
import type { Application, LabModules, NotebookPanel } from '../jupyterlab-types.ts';

const LOCAL = /^(localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1?\])$/;
const IN_OUTPUTS = '.jp-OutputArea iframe[src], .jp-OutputArea a[href]';
const REACH = {
  container: '',
  host: 'Other users of this server can connect to this port.',
  network:
    'Other users can connect to this port, and so can the network, unless a firewall blocks it. Start the app on 127.0.0.1 to keep the network out.',
};

/** Adds the button "Apps", and leads the frames and links of outputs to the user's web apps. */
export function addAppsButton(lab: LabModules, app: Application, base: string): void {
  const widget = new lab.Widget();
  widget.id = 'nbos-apps';
  const show = () =>
    showApps(lab, base).catch(({ message }) => lab.showErrorMessage('Apps', message));
  render(
    <button type="button" title="Your TensorBoard, Gradio and other web apps" onClick={show}>
      Apps
    </button>,
    widget.node,
  );
  app.shell.add(widget, 'top', { rank: 1_000 });
  app.docRegistry.addWidgetExtension('Notebook', {
    createNew: (panel) => void watchOutputs(panel, base),
  });
}

async function showApps(lab: LabModules, base: string): Promise<void> {
  const ports = await requestGateway<ListeningPort[]>(`${base}nbos/apps`);
  const rows = ports.map(({ port, program, kernel, title, reach }) => (
    <div key={appPath(port, kernel)}>
      <p class="nbos-Row">
        <a href={base + appPath(port, kernel)} target="_blank" rel="noopener">
          {program} on port {port}
        </a>
        {title}
      </p>
      {reach && (
        <p class="nbos-Reach" data-reach={reach}>
          {REACH[reach]}
        </p>
      )}
    </div>
  ));
  const body = document.createElement('div');
  render(
    rows.length > 0
      ? rows
      : 'Start a web app in a notebook, a terminal or a job, and it appears here.',
    body,
  );
  await showLabDialog(lab, 'Your apps', body);
}

/**
 * Libraries point at the kernel's machine as if the browser ran there. Changing the page, and not
 * the kernel, leaves the saved outputs right for every other client.
 */
function watchOutputs(panel: NotebookPanel, base: string): void {
  const observer = new MutationObserver((changes) => {
    const kernel = panel.sessionContext.session?.kernel?.id;
    for (const { type, target, addedNodes } of changes)
      for (const node of type === 'attributes' ? [target] : Array.from(addedNodes)) {
        if (!(node instanceof Element)) continue;
        if (node.matches(IN_OUTPUTS)) redirect(node, base, kernel);
        for (const each of Array.from(node.querySelectorAll(IN_OUTPUTS)))
          redirect(each, base, kernel);
      }
  });
  observer.observe(panel.node, { subtree: true, childList: true, attributeFilter: ['src'] });
  panel.disposed.connect(() => observer.disconnect());
}

function redirect(element: Element, base: string, kernel: string | undefined): void {
  const attribute = element instanceof HTMLIFrameElement ? 'src' : 'href';
  const address = element.getAttribute(attribute)!;
  if (!/^https?:/.test(address) || !URL.canParse(address)) return;
  const { host, hostname, port, pathname, search, hash } = new URL(address);
  // %tensorboard combines its port with the page's host name.
  const isLocal = LOCAL.test(hostname) || element.id.startsWith('tensorboard-frame-');
  if (!isLocal || port === '' || host === location.host) return;
  const href = base + appPath(port, kernel) + pathname.slice(1) + search + hash;
  if (element instanceof HTMLIFrameElement) loadAfresh(element, href);
  else element.setAttribute(attribute, href);
  if (attribute === 'href' || element.previousElementSibling?.matches('.nbos-AppLink')) return;
  // Only in a tab can a browser ask about a self-signed certificate for the apps' port.
  const link = { href, target: '_blank', className: 'nbos-AppLink', text: 'Open in a new tab' };
  element.before(Object.assign(document.createElement('a'), link));
}

/**
 * Changes an iframe's address, and reinserts the iframe to cancel its request to localhost.
 * Otherwise Firefox's error page for that request can replace the new page.
 */
function loadAfresh(frame: HTMLIFrameElement, address: string): void {
  const { parentNode, nextSibling } = frame;
  frame.remove();
  frame.src = address;
  parentNode?.insertBefore(frame, nextSibling);
}
