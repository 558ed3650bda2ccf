import { decodeUtf8 } from '../jupyter/headers.ts';
import type { JupyterMessage } from '../jupyter/message.ts';
import { packIntoOneBuffer } from '../jupyter/pack-message.ts';

/** A message's JSON part. `t` names its kind, `rq` numbers a request and its answer. */
export interface WireMessageHead {
  t: string;
  rq?: number;
  /**
   * Allows the agent to attach its queued one-way messages (notices) to its answer to this request.
   * Older gateways, which would ignore attached notices, do not set this flag.
   */
  takesNotices?: true;
}

/**
 * Required fields by message kind, each as `name:type`. The types are s(tring), n(umber),
 * b(oolean), a(rray) and o(bject).
 */
export type RequiredFieldsByKind = Readonly<Record<string, string>>;

const TYPES: Readonly<Record<string, (value: unknown) => boolean>> = {
  s: (value) => typeof value === 'string',
  n: (value) => typeof value === 'number',
  b: (value) => typeof value === 'boolean',
  a: Array.isArray,
  o: (value) => typeof value === 'object' && value !== null && !Array.isArray(value),
};

/**
 * Validates the JSON part of incoming messages: the message's kind must be one of those given to
 * the constructor, and its required fields must have the right types.
 */
export class MessageValidator {
  readonly #kinds = new Map<string, readonly (readonly [string, (value: unknown) => boolean])[]>();

  constructor(shapes: RequiredFieldsByKind) {
    for (const [kind, fields] of Object.entries(shapes))
      this.#kinds.set(
        kind,
        fields
          .split(' ')
          .filter((field) => field !== '')
          .map((field) => {
            const [name, type] = field.split(':') as [string, string];
            return [name, TYPES[type]!] as const;
          }),
      );
  }

  /** Parses a message's first frame as JSON. Undefined unless it is a valid, accepted message. */
  read(frame: Uint8Array | undefined): WireMessageHead | undefined {
    if (frame === undefined) return undefined;
    let value: unknown;
    try {
      value = JSON.parse(decodeUtf8(frame));
    } catch {
      return undefined;
    }
    return this.check(value);
  }

  /**
   * Returns `value` if it is a message of an accepted kind with all required fields, or else
   * undefined.
   */
  check(value: unknown): WireMessageHead | undefined {
    if (typeof value !== 'object' || value === null) return undefined;
    const fields = value as Record<string, unknown>;
    const kind = fields['t'];
    const shape = typeof kind === 'string' ? this.#kinds.get(kind) : undefined;
    if (shape === undefined) return undefined;
    for (const [name, holds] of shape) if (!holds(fields[name])) return undefined;
    const { rq } = fields;
    if (rq !== undefined && !(Number.isSafeInteger(rq) && (rq as number) >= 0)) return undefined;
    return value as WireMessageHead;
  }
}

/** Converts a Jupyter message to the binary frames that follow a link message's JSON part. */
export function jupyterMessageToFrames(message: JupyterMessage): readonly Uint8Array[] {
  const { header, parent, metadata, content, buffers } = message;
  return [header, parent, metadata, content, ...buffers];
}

/** Rebuilds a Jupyter message from its binary frames. Undefined if frames are missing. */
export function framesToJupyterMessage(frames: readonly Uint8Array[]): JupyterMessage | undefined {
  const [header, parent, metadata, content] = frames;
  if (header === undefined || parent === undefined) return undefined;
  if (metadata === undefined || content === undefined) return undefined;
  return packIntoOneBuffer({ header, parent, metadata, content, buffers: frames.slice(4) });
}
