import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../core/errors.ts';
import { contentOfBytes } from '../../../live/stores/checksummed-content.ts';
import { openStore, portableStoreUrl } from '../../../live/stores/open-store.ts';
import { S3Store } from '../../../live/stores/s3-store.ts';
import { errorOf, eventually } from '../protocol/wire/eventually.ts';

type Step = 'part' | 'complete' | 'abort';
type Answers = Partial<Record<Step, (response: ServerResponse) => void>>;

const THREE_PARTS = contentOfBytes(Buffer.alloc(20 * 2 ** 20));

function stepOf({ method, url }: IncomingMessage): Step | undefined {
  if (!url!.includes('uploadId=')) return undefined;
  return method === 'PUT' ? 'part' : method === 'POST' ? 'complete' : 'abort';
}

/** Uploads a new object to a server that accepts every step for which `answers` has no answer. */
async function upload(answers: Answers, signal = new AbortController().signal) {
  const seen: Partial<Record<Step, IncomingMessage>> = {};
  const server = createServer((request, response) => {
    request.resume().on('end', () => {
      const step = stepOf(request);
      if (step !== undefined) seen[step] = request;
      const answer = step && answers[step];
      if (answer) answer(response);
      else if (request.method === 'HEAD') response.writeHead(404).end();
      else response.writeHead(200, { etag: 'e' }).end('<Result><UploadId>u</UploadId></Result>');
    });
  });
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const credentials = { accessKeyId: 'key', secretAccessKey: 'secret' };
  const store = new S3Store({ bucket: 'b', prefix: '', endpoint, region: 'r' }, { credentials });
  try {
    const put = store.put('x', THREE_PARTS, 'create', signal);
    const result = await put.catch((error: NbosError) => error.code);
    return { result, seen };
  } finally {
    await store.close();
    server.closeAllConnections();
    server.close();
  }
}

const status = (code: number) => (response: ServerResponse) => void response.writeHead(code).end();

test('parts are not hashed for their signature', async () => {
  const { result, seen } = await upload({});
  assert.is(result, true);
  assert.is(seen.part!.headers['x-amz-content-sha256'], 'UNSIGNED-PAYLOAD');
  assert.is(seen.abort, undefined);
});

test('an object that another writer made meanwhile stays, and our parts are removed', async () => {
  const { result, seen } = await upload({ complete: status(412) });
  assert.is(result, false);
  assert.is(seen.complete!.headers['if-none-match'], '*');
  assert.ok(seen.abort);
});

test('the error of a part is reported even when the cleanup fails too', async () => {
  const { result, seen } = await upload({ part: status(507), abort: status(500) });
  assert.is(result, 'disk-full');
  assert.ok(seen.abort);
});

test('the signal ends requests that hang, and the parts are removed', async () => {
  const giveUp = new AbortController();
  let hanging = 0;
  const uploading = upload({ part: () => hanging++ }, giveUp.signal);
  await eventually(() => hanging === 3);
  giveUp.abort();
  const { result, seen } = await uploading;
  assert.is(result, 'store-unreachable');
  assert.ok(seen.abort);
});

test('a removal has the Content-MD5 that older servers demand', async () => {
  const server = createServer(async (request, response) => {
    const body = Buffer.concat(await request.toArray());
    const isRight =
      request.headers['content-md5'] === createHash('md5').update(body).digest('base64');
    response.writeHead(isRight ? 200 : 400).end(isRight ? '<DeleteResult/>' : '');
  });
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const credentials = { accessKeyId: 'key', secretAccessKey: 'secret' };
  const store = new S3Store({ bucket: 'b', prefix: '', endpoint, region: 'r' }, { credentials });
  const removed = store.remove(['x'], new AbortController().signal);
  const result = await removed.then(() => 'removed', String);
  await store.close();
  server.close();
  assert.is(result, 'removed');
});

test('endpoint and region come from the variables of the AWS tools; a wrong region is named', async () => {
  let seen: IncomingMessage | undefined;
  const server = createServer((request, response) => {
    seen = request;
    response.writeHead(301, { 'x-amz-bucket-region': 'eu-west-3' }).end();
  });
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  Object.assign(process.env, { AWS_ACCESS_KEY_ID: 'key', AWS_SECRET_ACCESS_KEY: 'secret' });
  const env = { AWS_ENDPOINT_URL_S3: endpoint, AWS_DEFAULT_REGION: 'eu-north-1' };
  assert.is(
    portableStoreUrl('s3://bucket/p', env),
    `s3://bucket/p?endpoint=${endpoint}&region=eu-north-1`,
  );
  const store = openStore('s3://bucket/p', env);
  const error = await errorOf(store.head('x', new AbortController().signal));
  await store.close();
  server.close();
  assert.is(seen?.url, '/bucket/p/x');
  assert.match(seen!.headers.authorization!, '/eu-north-1/s3/');
  assert.match(error.hint, 'region=eu-west-3');
});

test.run();
