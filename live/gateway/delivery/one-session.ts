import { withField } from '../../jupyter/fields.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { KernelClient } from '../kernels/service.ts';

/**
 * A client that gets every message of the kernel with the same `header.session`, whichever replica
 * or gateway wrote it. JupyterLab takes another session for a restarted kernel, and then silently
 * drops widget messages that it has not handled yet.
 */
export function inOneSession(kernel: LiveKernel, client: KernelClient): KernelClient {
  return {
    user: client.user,
    session: client.session,
    page: client.page,
    get isAway() {
      return client.isAway;
    },
    get backlog() {
      return client.backlog;
    },
    send(channel, message) {
      const header = withField(message.header, 'session', sessionOf(kernel));
      return client.send(channel, { ...message, header });
    },
    close: (code, reason) => client.close(code, reason),
  };
}

/** Made from what the kernel's log holds, so that the next gateway finds the same. */
function sessionOf({ id, resetAt }: LiveKernel): string {
  return resetAt === 0 ? id : `${id}-${resetAt}`;
}
