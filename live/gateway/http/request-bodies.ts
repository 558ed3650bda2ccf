import type { z } from 'zod';
import { type ApiContext, HttpError } from './responses.ts';

/**
 * The body of a request as JSON of the given shape; an absent body counts as `{}`.
 * @throws HttpError 400 for no JSON or another shape, 413 for more than `limit` bytes
 */
export async function readJsonBody<Shape extends z.ZodType>(
  context: ApiContext,
  shape: Shape,
  limit: number,
): Promise<z.output<Shape>> {
  const body = await readBody(context, limit);
  return validateShape(jsonOf(body), shape);
}

/** @throws HttpError 400 that names the first field which is missing or wrong */
export function validateShape<Shape extends z.ZodType>(
  value: unknown,
  shape: Shape,
): z.output<Shape> {
  const parsed = shape.safeParse(value);
  if (parsed.success) return parsed.data;
  const [issue] = parsed.error.issues;
  const place = issue?.path.join('.') || 'body';
  // Same wording as Jupyter Server, because clients show it.
  const missing = issue?.code === 'invalid_type' && issue.message.endsWith('received undefined');
  throw new HttpError(
    400,
    missing
      ? `Missing field in JSON data: ${place}`
      : `Wrong field in JSON data: ${place}: ${issue?.message}`,
    { extra: { code: 'request-invalid', hint: '' } },
  );
}

function jsonOf(body: Buffer): unknown {
  const text = body.toString().trim();
  if (text === '') return {};
  try {
    return JSON.parse(text);
  } catch {
    throw new HttpError(400, 'Invalid JSON in body of request');
  }
}

/**
 * Reads a request's body.
 * @throws HttpError 413 above `limit` bytes, 429 if the user is sending too much at once
 */
export async function readBody(context: ApiContext, limit: number): Promise<Buffer> {
  const request = context.req.raw;
  const tooLarge = (): HttpError =>
    new HttpError(413, `The body of this request may have ${limit} bytes`, {
      headers: { connection: 'close' },
    });
  if (Number(request.headers.get('content-length') ?? 0) > limit) throw tooLarge();
  if (request.body === null) return Buffer.alloc(0);
  const chunks: Uint8Array[] = [];
  let total = 0;
  for await (const chunk of request.body) {
    total += chunk.length;
    if (total > limit) throw tooLarge();
    if (!context.get('share').add(chunk.length))
      throw new HttpError(429, 'You send too much at once (receivingBytes): try again later', {
        headers: { connection: 'close' },
      });
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}
