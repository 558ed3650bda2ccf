/** A port on which one of a user's processes listens, as GET /nbos/apps lists it. */
export interface ListeningPort {
  port: number;
  /** the name of the listening program, such as `tensorboard` */
  program: string;
  kernel: string;
  /** the notebook's path, or the name of the job or terminal */
  owner: string;
  /**
   * Who can connect to the port without the proxy: its container's neighbours, all users of its
   * host, or other machines too. Hosts of version 0.5.0 do not say.
   */
  reach?: 'container' | 'host' | 'network';
  /** the job or terminal as its user knows it, such as "Terminal 1"; else the notebook's path */
  title?: string;
}

/**
 * The address of a web app, relative to the gateway's URL. Kernels in containers can have the same
 * port, so the address may name the kernel to try first.
 */
export function appPath(port: number | string, kernel = ''): string {
  return `proxy/${port}${/^\w{8}/.test(kernel) ? `-${kernel.slice(0, 8)}` : ''}/`;
}
