import { replaceStringField } from '../../../protocol/jupyter/json-fields.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { ClientTransport } from '../kernels/service-interface.ts';

/**
 * Wraps a client so that all messages have the same `header.session`, whichever replica or gateway
 * wrote them. JupyterLab treats a new session as a restarted kernel, and silently drops the widget
 * messages that it has not handled yet.
 */
export function withFixedSessionId(kernel: LiveKernel, client: ClientTransport): ClientTransport {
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
      const header = replaceStringField(message.header, 'session', sessionOf(kernel));
      return client.send(channel, { ...message, header });
    },
    close: (code, reason) => client.close(code, reason),
  };
}

/**
 * The `header.session` that clients see: the kernel's id, plus the Raft log index of its last
 * restart. The next gateway computes the same value from the log.
 */
function sessionOf({ id, life: { resetAt } }: LiveKernel): string {
  return resetAt === 0 ? id : `${id}-${resetAt}`;
}
