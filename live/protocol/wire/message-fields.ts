import { MessageValidator, type RequiredFieldsByKind } from './codec.ts';
import type {
  AgentNotification,
  GatewayNotification,
  GatewayRequest,
  NotificationBatch,
  PeerMessage,
} from './messages.ts';

/** Required fields of each message kind, by direction. messages.ts explains the messages. */

const FROM_GATEWAY = {
  'start-replica': 'meta:o member:n members:a joins:b niced:b pooled:s',
  'stop-replica': 'kernel:s member:n',
  'rest-replica': 'kernel:s member:n',
  'page-out': 'kernel:s member:n',
  'save-replica': 'kernel:s member:n',
  'flush-replica': 'kernel:s member:n',
  'fork-replica': 'kernel:s member:n to:s hosts:a',
  'lend-variables': 'kernel:s member:n cell:n state:o',
  propose: 'kernel:s entries:a',
  'change-members': 'kernel:s',
  'recover-replica': 'kernel:s member:n as:n',
  interrupt: 'kernel:s member:n',
  'suspend-cell': 'kernel:s member:n attempt:n mostMb:n',
  'resume-cell': 'kernel:s member:n attempt:n',
  'vacate-gpu': 'kernel:s member:n',
  'start-pooled': 'pooled:s spec:s argv:a',
  'stop-pooled': 'pooled:s',
  'restore-replica': 'meta:o member:n beyond:n after:n empty:b waiting:a pooled:s',
  'stored-kernel': 'kernel:s',
  'see-workspace': 'mark:s',
  'describe-setup': '',
  'read-log': 'received:s',
  'resend-outputs': 'kernel:s from:n',
  'forward-port': 'kernel:s request:o',
  report: '',
  follow: 'by:s forMs:n',
  'claim-term': 'term:n',
  'keep-state': 'term:n change:n sealed:s',
  'kept-state': '',
  'list-pooled': '',
  fault: 'fault:o',
  hosts: 'hosts:a',
  grant: 'id:n',
  environments: 'all:a',
  'user-limits': 'user:s limits:o',
  'to-kernel': 'kernel:s member:n channel:s',
  'outputs-seen': 'kernel:s upTo:n',
  'gateway-beat': 'at:n',
} satisfies Record<(GatewayRequest | GatewayNotification)['t'], string>;

const FROM_AGENT = {
  hello: 'v:n host:s pid:n peer:s key:s kernels:a pooled:a gpus:n',
  many: 'notices:a',
  'agent-beat': 'at:n positions:a',
  'replica-ready': 'kernel:s member:n pid:n',
  'replica-failed': 'kernel:s member:n code:s message:s',
  'process-died': 'kernel:s member:n exit:s',
  'want-grant': 'id:n wish:o',
  'pooled-ready': 'pooled:s',
  'pooled-failed': 'pooled:s message:s',
  applied: 'kernel:s member:n index:n entry:o',
  yielded: 'kernel:s cell:n attempt:n member:n',
  output: 'kernel:s member:n seq:n after:n cell:n attempt:n',
  'from-kernel': 'kernel:s member:n channel:s',
  'lost-quorum': 'kernel:s member:n',
  'kernel-state': 'kernel:s unreplicated:a pinned:a stateBytes:n savedMs:n',
} satisfies Record<(AgentNotification | NotificationBatch)['t'], string>;

const AMONG_PEERS = {
  'peer-hello': 'v:n host:s',
  'peer-beat': 'at:n echo:n resting:a',
  raft: 'groups:a',
  forward: 'id:n kernel:s entries:a',
  'forward-large': 'id:n kernel:s',
  forwarded: 'id:n ok:b code:s leader:s',
  describe: 'id:n kernel:s index:n ids:a isUrgent:b',
  described: 'id:n',
  'offer-blobs': 'id:n kernel:s hashes:a',
  'wanted-blobs': 'id:n missing:a',
  blob: 'kernel:s hash:s offset:n total:n',
  'blob-ack': 'kernel:s hash:s offset:n',
  'blob-stored': 'kernel:s hash:s ok:b message:s',
  'want-blob': 'kernel:s hash:s',
} satisfies Record<PeerMessage['t'], string>;

/** Messages of the link layer itself, valid in either direction. */
const LINK: RequiredFieldsByKind = {
  answer: 'rq:n ok:b',
  refused: 'code:s message:s',
  'output-mark': 'bytes:n',
  'takes-pieces': '',
  pieces: 'sizes:a',
  piece: '',
};

/** Validates the messages that the gateway sends to agents. */
export const gatewayMessageValidator = new MessageValidator({ ...FROM_GATEWAY, ...LINK });
/** Validates the messages that agents send to the gateway. */
export const agentMessageValidator = new MessageValidator({ ...FROM_AGENT, ...LINK });
/** Validates the messages that agents send to each other. */
export const peerMessageValidator = new MessageValidator({ ...AMONG_PEERS, ...LINK });
