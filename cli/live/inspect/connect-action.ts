import { findGatewayAddress, runningDataFolder } from '../../../live/client/running-systems.ts';
import { pathSecretOfToken } from '../../../live/gateway/index.ts';
import { publicUrlOf } from '../../../live/launch/startup-message.ts';
import { readClusterFile } from '../../../live/site/cluster-file.ts';
import { type ParsedArguments, printResult } from '../../arguments.ts';

/**
 * Environment variables for a Jupyter Server that uses our gateway. The first makes the server send
 * us each notebook's path. The second makes the server retry an unreachable gateway for eight hours
 * instead of half a minute.
 */
const GATEWAY_SETTINGS =
  'JUPYTER_GATEWAY_ALLOWED_ENVS=JPY_SESSION_NAME JUPYTER_GATEWAY_RETRY_MAX=1000';

/** `nbos connect`: prints the exact link or command for each kind of client. */
export function showConnectInstructions(given: ParsedArguments): void {
  const system = findGatewayAddress();
  const data = runningDataFolder();
  const { token } = system;
  const url = publicUrlOf(data ? readClusterFile(data) : undefined, system.url.split(',')[0]!);
  const links = {
    lab: `${url}/lab?token=${token}`,
    dashboard: `${url}/?token=${token}`,
    withoutToken: `${url}/t/${pathSecretOfToken(token)}`,
  };
  const lines = [
    'These links hold your token, so treat them like a password.',
    '',
    'JupyterLab:',
    `  ${links.lab}`,
    'The dashboard. VS Code ("Existing Jupyter Server") and JupyterLab Desktop take the same link:',
    `  ${links.dashboard}`,
    'Your own JupyterLab, papermill or nbclient. Run this once, and choose the kernel "NotebookOS":',
    '  nbos kernelspec install && nbos extension install',
    'All kernels of a Jupyter server (binary widgets such as %matplotlib widget then fail):',
    `  ${GATEWAY_SETTINGS} JUPYTER_GATEWAY_AUTH_TOKEN=${token} jupyter lab --gateway-url=${url}`,
    'The same for a server that can send no token:',
    `  ${GATEWAY_SETTINGS} jupyter lab --gateway-url=${links.withoutToken}`,
  ];
  printResult(given, lines.join('\n'), links);
}
