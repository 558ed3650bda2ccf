import type { Readable } from 'node:stream';
import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';
import { VARIABLE_NAME_PATTERN } from '../../../protocol/grants/kernel-rights-and-secrets.ts';
import type { Channel } from '../../../protocol/jupyter/message.ts';

/**
 * The link between the gateway and an extension server carries lines of JSON. Its other end is
 * `live/helper/extension_server/nbos_link.py`, which the user controls, so all input is bounded.
 */

const MAX_PROGRAMS = 64;
const MAX_ENV_CHARS = 131_072;
const MAX_TEXT_CHARS = 500;
const NEWLINE = 10;

const TEXT = z.string().transform((text) => text.slice(0, MAX_TEXT_CHARS));
/** The server's own number for a kernel. It cannot name any other kernel of its user. */
const KERNEL = z.int();
const ENV = z
  .record(z.string().regex(VARIABLE_NAME_PATTERN), z.string().regex(/^[^\0]*$/))
  .refine((env) => JSON.stringify(env).length <= MAX_ENV_CHARS);

const FROM_SERVER = z.discriminatedUnion('t', [
  /** The server answers requests. `failures` say why extensions did not load, by module. */
  z.object({ t: z.literal('ready'), failures: z.record(z.string(), TEXT) }),
  /** The running programs of jupyter-server-proxy, and whether they use the CPU. */
  z.object({
    t: z.literal('programs'),
    names: z.array(TEXT).max(MAX_PROGRAMS),
    isBusy: z.boolean(),
  }),
  z.object({
    t: z.literal('start'),
    kernel: KERNEL,
    spec: z.string().max(256),
    cwd: z.string().max(4096),
    env: ENV,
  }),
  z.object({ t: z.literal(['interrupt', 'stop']), kernel: KERNEL }),
  /** `parts` are the header, parent header, metadata, content and buffers, each in base64. */
  z.object({
    t: z.literal('message'),
    kernel: KERNEL,
    channel: z.enum(['shell', 'control', 'stdin']),
    parts: z.array(z.string()).min(4).max(65_536),
  }),
]);

export type ServerMessage = z.infer<typeof FROM_SERVER>;

export interface LinkGreeting {
  /** other users can connect to the loopback ports of the server's programs */
  sharesPorts: boolean;
  kernelspecs: Record<string, object>;
}

export type GatewayMessage =
  | ({ t: 'hello' } & LinkGreeting)
  | { t: 'started'; kernel: number }
  | { t: 'ended'; kernel: number; reason: string }
  /** The kernel's cell has begun or stopped to wait, as for a GPU. */
  | { t: 'delayed'; kernel: number; isDelayed: boolean }
  | { t: 'message'; kernel: number; channel: Channel; parts: string[] };

/** @throws NbosError message-invalid */
export async function* readServerMessages(
  link: Readable,
  maxBytes: number,
): AsyncGenerator<ServerMessage> {
  let pieces: Buffer[] = [];
  let bytes = 0;
  for await (let chunk of link as AsyncIterable<Buffer>) {
    for (let end = chunk.indexOf(NEWLINE); end !== -1; end = chunk.indexOf(NEWLINE)) {
      yield FROM_SERVER.parse(JSON.parse(`${Buffer.concat([...pieces, chunk.subarray(0, end)])}`));
      chunk = chunk.subarray(end + 1);
      pieces = [];
      bytes = 0;
    }
    pieces.push(chunk);
    bytes += chunk.length;
    if (bytes > maxBytes)
      throw new NbosError('message-invalid', `a message has more than ${maxBytes} bytes`);
  }
}
