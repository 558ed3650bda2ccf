import { TLSSocket } from 'node:tls';
import type { Hono } from 'hono';
import { bodyLimit } from 'hono/body-limit';
import { certificatePinOf, JOIN_REQUEST_SCHEMA } from '../../../protocol/keys/invitation.ts';
import type { HostEnroller } from '../../control/hosts/enrolment.ts';
import { type HonoRequestTypes, HttpError } from '../../http/responses.ts';

const PATH = '/nbos/join';
const BODY_BYTES = 1024;

/** The route by which invited hosts join. It needs no token: the invitation is in the body. */
export function addPublicJoinRoute(
  app: Hono<HonoRequestTypes>,
  enrolment: HostEnroller | undefined,
): void {
  const tooLarge = (): never => {
    throw new HttpError(413, `A request to join has at most ${BODY_BYTES} bytes`);
  };
  app.use(PATH, bodyLimit({ maxSize: BODY_BYTES, onError: tooLarge }));
  app.post(PATH, async (context) => {
    context.set('route', PATH);
    if (enrolment === undefined)
      throw new HttpError(403, 'This gateway takes no hosts by invitation', {
        reason: 'Start it with a site file that has gateway.listen.',
      });
    const request = JOIN_REQUEST_SCHEMA.safeParse(await context.req.json().catch(() => undefined));
    if (!request.success) throw new HttpError(400, 'A request to join has host, key and secret');
    context.header('cache-control', 'no-store');
    if (request.data.challenge === undefined)
      return context.json(await enrolment.answer(request.data));
    const { socket } = context.env.incoming;
    const certificate = socket instanceof TLSSocket ? socket.getX509Certificate() : undefined;
    if (certificate === undefined)
      throw new HttpError(400, 'This gateway has no certificate itself');
    return context.json({ proof: enrolment.proofOf(certificatePinOf(certificate), request.data) });
  });
}
