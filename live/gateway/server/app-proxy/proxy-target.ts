import { EXTENSION_SERVER_PSEUDO_PORTS } from '../../../protocol/wire/port-forward.ts';

const PATH = /^(\/proxy\/([1-9]\d{0,4})(?:-(\w{8}))?)([/?][!-~]*)?$/;
const MAX_PORT = 65_535;

/** The parts of an address such as `/proxy/6006-1a2b3c4d/data?run=1`. */
export interface ProxyTarget {
  prefix: string;
  port: number;
  /** the beginning of the id of the kernel to try first, or '' */
  kernel: string;
  /** the path and query for the app */
  rest: string;
}

/** Paths below `extensionPrefix` are those of the user's extension server. */
export function parseProxyTarget(path: string, extensionPrefix?: string): ProxyTarget | undefined {
  if (extensionPrefix !== undefined && path.startsWith(`${extensionPrefix}/`)) {
    const rest = path.slice(extensionPrefix.length);
    return { prefix: extensionPrefix, port: EXTENSION_SERVER_PSEUDO_PORTS.http, kernel: '', rest };
  }
  const [, prefix, port, kernel = '', rest = ''] = PATH.exec(path) ?? [];
  if (prefix === undefined || Number(port) > MAX_PORT) return undefined;
  return { prefix, port: Number(port), kernel, rest };
}
