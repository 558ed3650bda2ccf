import { randomBytes } from 'node:crypto';
import { NbosError } from '../../../core/errors.ts';
import { contentOfBytes } from '../../stores/checksummed-content.ts';
import { absoluteStoreUrl, openStore } from '../../stores/open-store.ts';
import { RetryingStore } from '../../stores/retrying-store.ts';
import {
  type DoctorCheck,
  type DoctorResult,
  okResult,
  problemResult,
  warningResult,
} from '../finding.ts';
import { checkClockSkew } from './clock-skew.ts';

const LIMITS = { tries: 1, stallMs: 10_000 };

/** Checks that an object can be written to the store, read back and removed. */
export const STORE_CHECK: DoctorCheck = {
  name: 'store',
  applies: ({ store }) => store !== '',
  async run({ store: url, env }) {
    const server = openStore(absoluteStoreUrl(url), env);
    const store = new RetryingStore(server, LIMITS);
    const key = `doctor/probe-${randomBytes(8).toString('hex')}`;
    try {
      const tried = await triedOut(store, key);
      const risks = ((await server.risks?.()) ?? []).map(({ isCertain, found, todo }) =>
        (isCertain ? problemResult : warningResult)(`${store.name}: ${found}`, todo),
      );
      return [...tried, ...risks];
    } catch (error) {
      if (error instanceof NbosError && error.code === 'store-denied')
        return [storeDeniedResult(error)];
      throw error;
    } finally {
      await store.close();
    }
  },
};

async function triedOut(store: RetryingStore, key: string): Promise<DoctorResult[]> {
  const bytes = randomBytes(1024);
  const content = contentOfBytes(bytes);
  const startedAt = Date.now();
  const began = performance.now();
  try {
    await store.put(key, content, 'create');
    const putMs = performance.now() - began;
    const [whole, head] = [await store.readWhole(key, content.sha256), await store.head(key)];
    if (whole === undefined || head === undefined)
      return [
        problemResult(`${store.name}: a stored test object is missing`, 'Use a consistent store.'),
      ];
    const middle = startedAt + putMs / 2;
    const took = `${Math.round(putMs)} ms to store 1 KB`;
    return [
      okResult(`${store.name}: objects can be stored, read and removed (${took})`),
      checkClockSkew(`the clock of ${store.name}`, head.modifiedAt - middle),
    ];
  } finally {
    await store.remove([key]);
  }
}

/** Adds specific advice to common `store-denied` errors. */
export function storeDeniedResult({ code, message, hint }: NbosError): DoctorResult {
  const found = `${code}: ${message}`;
  if (/expired/i.test(message))
    return problemResult(
      found,
      'The credentials have expired: get new ones (such as aws sso login).',
    );
  if (/could not load credentials|credential is missing|no credentials/i.test(message))
    return problemResult(
      found,
      'No credentials were found: set AWS_PROFILE, or AWS_ACCESS_KEY_ID and ' +
        'AWS_SECRET_ACCESS_KEY, or give this machine a role.',
    );
  if (/NOAUTH|WRONGPASS/.test(message))
    return problemResult(found, 'Set REDIS_PASSWORD (and REDIS_USERNAME) in the environment.');
  if (/Region is missing/.test(message))
    return problemResult(found, 'Write s3://BUCKET/PREFIX?region=NAME, or set AWS_REGION.');
  if (/NoSuchBucket/.test(message))
    return problemResult(found, 'Create the bucket, or name another.');
  return problemResult(found, hint);
}
