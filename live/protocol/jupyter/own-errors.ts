import { encodeUtf8 } from './headers.ts';
import { readField } from './json-fields.ts';

/**
 * NotebookOS marks its own errors in the reply's metadata, as `nbos_error`. The name of an error
 * proves nothing, because a user's exception can have any name.
 */

/**
 * `state-changed`: the cell did not run, because of a loss; the helper's handlers.py marks it.
 * `server-stopped`: a stopping agent interrupted it. `aborted`: it ended without a result.
 */
const OWN_ERRORS = ['state-changed', 'server-stopped', 'aborted'] as const;

export type OwnError = (typeof OWN_ERRORS)[number];

/** The metadata of a reply with this error, as JSON text. */
export function ownErrorMetadata(error: OwnError | undefined): string {
  return JSON.stringify({ nbos_error: error });
}

/** The error that the metadata of a reply marks, if any. */
export function ownErrorIn(metadata: string): OwnError | undefined {
  const marked = metadata.includes('nbos_error') && readField(encodeUtf8(metadata), 'nbos_error');
  return OWN_ERRORS.find((each) => each === marked);
}
