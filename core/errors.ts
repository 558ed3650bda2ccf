/**
 * The one list of error codes. Every error a person can meet carries one of these, names the place
 * and says what to do; the command line prints `code: message` and never a stack trace for it.
 */
export const ERROR_CODES = {
  usage: 'The command line is wrong: an unknown command, a missing or contradictory option.',
  'config-unknown-key': 'An option or configuration key does not exist.',
  'config-bad-value': 'A configuration value has the wrong type or is out of bounds.',
  'policy-unknown': 'No policy or placement has that name.',
  'policy-invalid': 'A policy file does not export a valid policy, or the policy cannot run here.',
  'policy-failed': "A policy's own function threw or returned something that is not allowed.",
  'file-not-found': 'A file or folder does not exist or cannot be read.',
  'file-exists': 'An output file already exists and would be overwritten.',
  'file-unwritable': 'An output cannot be written: no permission, a full disk, or not a folder.',
  'file-too-large': 'A notebook is too large, or too deeply nested, to be opened or saved.',
  'file-corrupt':
    'A file is truncated, is not in the format that its name says, or fails its checksum.',
  'format-unknown': "A trace's format cannot be detected; name it with --format.",
  'format-version': 'A file was written by a newer version of NotebookOS.',
  'trace-bad-header': "A trace's table lacks columns that its format needs.",
  'trace-bad-value': 'A value in a trace is invalid for its column.',
  'trace-order': 'Time runs backwards inside a session.',
  'trace-duplicate': 'Two rows of a trace have the same id.',
  'trace-empty': 'A trace has no sessions.',
  'trace-oversize': 'A cell of a trace needs more resources than any host has.',
  'trace-too-long': 'A trace spans more time than the simulator supports.',
  'trace-unreachable':
    'A trace cannot be sampled or synthesised with the requested window or size.',
  'run-incomplete': "A run's folder lacks run.json, which is written when the run finishes.",
  'run-mismatch': 'A run folder or result belongs to another configuration.',
  'experiment-invalid': 'An experiment file is not valid.',
  'experiment-failed': 'A run of an experiment failed.',
  'shard-invalid': 'The value of --shard is not of the form i/n, with i from 1 to n.',
  'system-not-found': 'No running NotebookOS was found.',
  'gateway-unreachable': 'The gateway does not answer, or the server is not a gateway.',
  'token-invalid': 'The token is missing, is wrong, or lacks the rights for the request.',
  'kernel-unknown': 'The kernel, replica or cell does not exist.',
  'job-unknown': 'The job does not exist, or belongs to another user.',
  'kernel-exists': 'The kernel id is already in use, or was used before.',
  'request-refused': 'The gateway refused a request; the message says why.',
  'port-taken': 'Another program listens on the port.',
  'child-failed': "One of NotebookOS's own processes did not start.",
  'data-locked': 'Another process is using the data directory or notebook.',
  'journal-invalid': "A recorded journal of the scheduler's events cannot be replayed.",
  'out-of-memory': 'The work needs more memory than the process can get.',
  interrupted: 'The command was interrupted.',
  'snapshot-invalid':
    "A snapshot of the scheduler's state does not match the configuration or the version.",
  'invariant-violated': 'A bug: the internal state is inconsistent.',
  'event-invalid': 'The scheduler was sent an invalid event.',
  'message-invalid': 'A Jupyter message or frame is malformed.',
  'request-invalid': 'A request to the gateway has a missing or wrong field.',
  'spec-unknown': 'The kernelspec is not installed.',
  quota: 'The user has reached a quota.',
  'kernel-failed': 'A kernel did not start or answer.',
  'migrate-refused': 'A copy (replica) of a kernel cannot move to another host.',
  'bind-insecure':
    'An insecure setup was refused: tokens or keys would cross the network without TLS, or a joining host would run kernels without containers.',
  'user-exists': 'The user already has a token.',
  'users-exposed': 'Several users would share hosts that cannot isolate them from each other.',
  'account-refused': 'The user has no Unix account that kernels may run as.',
  'user-unknown': 'No user of that name has a token.',
  'key-invalid': 'A key for the connections between gateway and hosts is missing or damaged.',
  'link-lost': 'A host or gateway is disconnected at the moment.',
  'link-timeout': 'A host did not answer a request in time.',
  'agent-failed': 'A request failed on a host; the message says why.',
  'peer-unreachable': 'One host cannot reach another.',
  'blob-lost': "No host has one of the files with a kernel's saved variables.",
  'disk-full': 'A disk is full.',
  'store-unreachable': 'The store of saved variables does not answer at the moment.',
  'store-denied':
    'The store of saved variables refuses the credentials, or its location does not exist.',
  'store-corrupt': 'An object in the store of saved variables is damaged.',
  'log-corrupt': "A kernel's Raft log on disk cannot be read.",
  'kernel-died': "A kernel's process ended during a request.",
  'kernel-timeout': "A kernel's process did not answer in time.",
  'path-too-long': "The runtime directory's path is too long for Unix sockets.",
  'entry-invalid': "An entry for a kernel's Raft log is malformed.",
  'entry-too-large': "An entry is too large for a kernel's Raft log.",
  'no-quorum': "A majority of a kernel's hosts cannot be reached.",
  'not-leader': 'A replica that is not the Raft leader was asked to add or remove replicas.',
  'change-refused':
    'NotebookOS refused to make a change, such as adding a replica to a kernel or altering its own installation.',
  'replica-stopped': "A kernel's copy (replica) on a host has stopped.",
  'provision-failed': 'A host could not be provisioned or released.',
  'image-failed': 'The container image for kernels could not be built.',
  'python-missing': 'No Python interpreter with ipykernel was found.',
  'engine-absent': 'The container engine, such as Docker, does not answer.',
  'engine-denied': 'The container engine denies this user access.',
  'engine-failed': 'The container engine refused a request; the message says why.',
  'image-missing': 'The container engine does not have the image.',
  'gpu-device-invalid': 'A device given as a GPU, as with --gpu-device, cannot be used as one.',
  'gpu-unusable': "A host's GPU driver does not answer.",
  'gpu-lease-failed': 'A GPU could not be given to a kernel, or taken back.',
} as const;

export type ErrorCode = keyof typeof ERROR_CODES;

/**
 * An error that is shown to users. `code` is a stable identifier for programs; `message` says where
 * the problem is and what was expected.
 */
export class NbosError extends Error {
  readonly code: ErrorCode;
  /** Advice to the user on how to fix the error; printed after the message, on the same line. */
  readonly hint: string;

  constructor(code: ErrorCode, message: string, hint = '', options?: { cause?: unknown }) {
    super(message, options);
    this.name = 'NbosError';
    this.code = code;
    this.hint = hint;
  }
}

/** Asserts a condition that only a bug can break. */
export function assert(condition: boolean, what: string): asserts condition {
  if (!condition)
    throw new NbosError('invariant-violated', what, 'This is a bug: please report it.');
}
