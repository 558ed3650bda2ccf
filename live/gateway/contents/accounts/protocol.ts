import type { Socket } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import type { UnixAccount } from '../../../protocol/grants/kernel-rights-and-secrets.ts';

/** The protocol between the gateway, the broker and the account processes. */

/**
 * Settings of the broker, the root process that starts file-serving processes for Unix accounts.
 * They are sent while the gateway is still root, and never changed.
 */
export interface BrokerSettings {
  workspace: string;
  isShared: boolean;
  isContained: boolean;
  hidden: readonly string[];
  minUid: number;
  /** the gateway's own account, the only one whose uid may be below `minUid` */
  own: UnixAccount;
}

/** A request to an account's process to call a method of Workspace, `locate` or `ownSpecs`. */
export interface AccountProcessCall {
  name: string;
  args: unknown[];
  /** the user may access the whole workspace, not only their own and the shared folder */
  seesAll: boolean;
  /** hidden files are served in any case, for a copy */
  isWhole?: boolean;
}

/** The answer of an account's process to the Call with this `id`: a value, or an HTTP error. */
export interface AccountProcessReply {
  id: number;
  value?: unknown;
  refusal?: { status: ContentfulStatusCode; message: string };
}

const HEAD_BYTES = 4;

/** Serializes a message and writes it to the socket, prefixed with its length. */
export function sendFramedMessage(socket: Socket, message: object): void {
  const body = serialize(message);
  const head = Buffer.alloc(HEAD_BYTES);
  head.writeUInt32LE(body.length);
  socket.write(head);
  socket.write(body);
}

/** Calls `take` with each message that `sendFramedMessage` writes at the other end of the socket. */
export function receiveFramedMessages<Message>(
  socket: Socket,
  take: (message: Message) => void,
): void {
  let pieces: Buffer[] = [];
  let held = 0;
  /** length in bytes of the next message; undefined until its length prefix has been read */
  let wanted: number | undefined;
  socket.on('data', (piece: Buffer) => {
    pieces.push(piece);
    held += piece.length;
    while (held >= (wanted ?? HEAD_BYTES)) {
      const all = pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces);
      const next = all.subarray(0, wanted ?? HEAD_BYTES);
      pieces = [all.subarray(next.length)];
      held -= next.length;
      if (wanted === undefined) wanted = next.readUInt32LE();
      else {
        wanted = undefined;
        take(deserialize(next) as Message);
      }
    }
  });
}

/** Whether the account has a directory of its own. The gateway's account has none. */
export function hasOwnFolder(
  { isShared }: Pick<BrokerSettings, 'isShared'>,
  account: UnixAccount,
): boolean {
  return !isShared && account.folder !== '';
}

/** Whether the account's kernels are plain processes on this machine, with a directory of their own. */
export function hasUnconfinedKernels(
  { isContained, isShared }: Pick<BrokerSettings, 'isContained' | 'isShared'>,
  account: UnixAccount,
): boolean {
  return !isContained && hasOwnFolder({ isShared }, account);
}
