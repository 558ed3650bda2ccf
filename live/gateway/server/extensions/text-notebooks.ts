import { type IncomingMessage, request } from 'node:http';
import { z } from 'zod';
import type { TextNotebookConverter } from '../../contents/text-notebooks.ts';
import { HttpError } from '../../http/responses.ts';
import { JUPYTEXT_MODULE } from '../lab/server-extensions.ts';
import type { ExtensionServers } from './extension-servers.ts';

const CONVERT_MS = 120_000;
const MAX_ERROR_CHARS = 500;
const ANSWER = z.object({ converted: z.string().optional(), message: z.string().default('') });

/** Has jupytext in the user's extension server convert notebooks. Answers may have `maxBytes`. */
export function jupytextConverter(
  servers: ExtensionServers,
  maxBytes: number,
): TextNotebookConverter {
  return {
    isOffered: () => servers.offers(JUPYTEXT_MODULE),
    async convert(user, wanted) {
      const { agent, usage } = await servers.of(user);
      const path = `${servers.prefix}/nbos/text-notebook`;
      const options = { agent, path, method: 'POST', signal: AbortSignal.timeout(CONVERT_MS) };
      const ask = async () => {
        const answer = await new Promise<IncomingMessage>((resolve, reject) =>
          request(options, resolve).on('error', reject).end(JSON.stringify(wanted)),
        );
        if (!(Number(answer.headers['content-length']) <= maxBytes)) {
          answer.destroy();
          return { message: `the result has more than ${maxBytes} bytes` };
        }
        return ANSWER.parse(JSON.parse(`${Buffer.concat(await answer.toArray())}`));
      };
      const { converted, message }: z.infer<typeof ANSWER> = await usage
        .during('request', ask)
        .catch((error: Error) => ({ message: error.message }));
      if (converted !== undefined) return Buffer.from(converted);
      throw new HttpError(
        400,
        `${wanted.path} was not converted: ${message.slice(0, MAX_ERROR_CHARS)}`,
      );
    },
  };
}
