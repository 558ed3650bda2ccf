import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../core/errors.ts';
import { S3Store } from '../../../live/stores/s3-store.ts';

const end = (isTruncated: boolean, token: string): string =>
  `<IsTruncated>${isTruncated}</IsTruncated><NextContinuationToken>${token}</NextContinuationToken>`;

/** The keys of a listing whose pages have one key each and these ends, or the error's code. */
async function listed(...ends: string[]): Promise<string[] | string> {
  let page = 0;
  const server = createServer((_, response) => {
    if (page >= ends.length) return void response.writeHead(403).end();
    const contents = `<Contents><Key>k${page}</Key></Contents>`;
    response.end(`<ListBucketResult>${ends[page++]}${contents}</ListBucketResult>`);
  });
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const credentials = { accessKeyId: 'key', secretAccessKey: 'secret' };
  const store = new S3Store({ bucket: 'b', prefix: '', endpoint, region: 'r' }, { credentials });
  try {
    const keys: string[] = [];
    for await (const { key } of store.list('', new AbortController().signal)) keys.push(key);
    return keys;
  } catch (error) {
    return (error as NbosError).code;
  } finally {
    await store.close();
    server.closeAllConnections();
    server.close();
  }
}

test('a listing ends with an empty token, or with a page that is not truncated', async () => {
  for (const last of [end(false, ''), '<NextContinuationToken/>', end(false, 'b'), ''])
    assert.equal(await listed(end(true, 'a'), last), ['k0', 'k1']);
});

test('a truncated listing that cannot be continued is an error', async () => {
  assert.is(await listed(end(true, '')), 'store-unreachable');
  assert.is(await listed(end(true, 'a'), end(true, 'a')), 'store-unreachable');
});

test.run();
