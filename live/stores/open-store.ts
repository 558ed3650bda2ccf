import { userInfo } from 'node:os';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { NbosError } from '../../core/errors.ts';
import { FileStore } from './file-store.ts';
import { RedisStore } from './redis-store.ts';
import { httpsAgentOf } from './s3-https-agent.ts';
import { S3_CONNECT_TIMEOUT_MS, type S3Location, S3Store } from './s3-store.ts';
import { isValidObjectKey, type ObjectStore } from './store.ts';
import { WebHdfsStore } from './webhdfs-store.ts';

type Environment = Readonly<Record<string, string | undefined>>;

const FORMS =
  'file:FOLDER, s3://BUCKET/PREFIX, redis://HOST/DB/PREFIX or webhdfs://HOST:PORT/FOLDER';

/** Overrides the default timeouts of the S3 and Redis clients. */
export interface StoreTimeouts {
  storeConnectMs: number;
  redisCommandMs: number;
}

const KINDS: Record<string, (url: URL, env: Environment, waits?: StoreTimeouts) => ObjectStore> = {
  's3:': s3Of,
  'redis:': redisOf,
  'rediss:': redisOf,
  'webhdfs:': webHdfsOf,
  'swebhdfs:': webHdfsOf,
};

/**
 * Creates the store for a URL, without connecting yet. Credentials come from the environment or the
 * service's usual configuration, never from the URL: other users can see command lines.
 * @throws NbosError config-bad-value
 */
export function openStore(
  text: string,
  env: Environment = process.env,
  waits?: StoreTimeouts,
): ObjectStore {
  if (/^file:/.test(text)) return new FileStore(folderOf(text));
  let url: URL;
  try {
    url = new URL(text);
  } catch {
    throw wrong(text, 'it is not a URL', `Write ${FORMS}.`);
  }
  const kind = Object.hasOwn(KINDS, url.protocol) ? KINDS[url.protocol] : undefined;
  if (kind === undefined)
    throw wrong(text, `there is no store of kind "${url.protocol}"`, `Write ${FORMS}.`);
  if (url.password !== '')
    throw wrong(
      withoutSecrets(url),
      'it holds a password, which others see on a command line',
      'Leave it out: REDIS_PASSWORD, or what the AWS tools read, is for that.',
    );
  return kind(url, env, waits);
}

/** Makes a relative `file:` URL absolute, so that it works from any directory. */
export function absoluteStoreUrl(text: string): string {
  return /^file:/.test(text) ? `file:${folderOf(text)}` : text;
}

function folderOf(text: string): string {
  const rest = text.slice('file:'.length);
  if (rest === '' || rest === '//') throw wrong(text, 'it names no folder', `Write ${FORMS}.`);
  if (!rest.startsWith('//')) return resolve(rest);
  try {
    return fileURLToPath(text);
  } catch {
    throw wrong(text, 'a file URL cannot name a host', 'Write file:/FOLDER.');
  }
}

/**
 * The URL by which another machine reaches the same store. Includes settings from the environment,
 * but nothing that could be a secret. `text` must be valid for `openStore`.
 */
export function portableStoreUrl(text: string, env: Environment = process.env): string {
  const { name } = openStore(text, env);
  if (name.startsWith('file:')) return absoluteStoreUrl(text);
  const url = new URL(text);
  const query: string[] = [];
  if (url.protocol === 's3:') {
    const { endpoint, region } = s3PlaceOf(url, env);
    if (endpoint !== '') query.push(`endpoint=${endpoint.replace(/[?#].*/, '')}`);
    if (region !== '') query.push(`region=${region}`);
  } else if (url.protocol.endsWith('hdfs:'))
    for (const node of url.searchParams.getAll('namenode')) query.push(`namenode=${node}`);
  return query.length === 0 ? name : `${name}?${query.join('&')}`;
}

function s3Of(url: URL, env: Environment, waits?: StoreTimeouts): ObjectStore {
  const connectionTimeout = waits?.storeConnectMs ?? S3_CONNECT_TIMEOUT_MS;
  const place = s3PlaceOf(url, env);
  const isPlain = place.endpoint.startsWith('http:');
  const httpsAgent = isPlain ? undefined : httpsAgentOf(env, connectionTimeout);
  const config = { requestHandler: { connectionTimeout, ...(httpsAgent && { httpsAgent }) } };
  return new S3Store(place, config);
}

function s3PlaceOf(url: URL, env: Environment): S3Location {
  if (url.hostname === '') throw wrong(url.href, 'it names no bucket', 'Write s3://BUCKET/PREFIX.');
  const { endpoint: given = '', region, ...others } = Object.fromEntries(url.searchParams);
  const [other] = Object.keys(others);
  if (other !== undefined)
    throw wrong(url.href, `"${other}" means nothing there`, 'Use endpoint= or region=.');
  const isIgnored = env['AWS_IGNORE_CONFIGURED_ENDPOINT_URLS'] === 'true';
  const configured = isIgnored ? '' : env['AWS_ENDPOINT_URL_S3'] || env['AWS_ENDPOINT_URL'] || '';
  const endpoint = given || configured;
  if (endpoint !== '' && !/^https?:\/\/[^@]+$/.test(endpoint))
    throw wrong(
      url.href,
      `${given === '' ? 'AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL' : 'endpoint='} is not an http or https URL`,
      'Write endpoint=http://HOST:PORT.',
    );
  const standard = given === '' ? '' : 'us-east-1';
  return {
    bucket: url.hostname,
    prefix: prefixOf(url, url.pathname.slice(1)),
    endpoint,
    region: region ?? (env['AWS_REGION'] || env['AWS_DEFAULT_REGION'] || standard),
  };
}

function redisOf(url: URL, env: Environment, waits?: StoreTimeouts): ObjectStore {
  const [db = '', ...rest] = url.pathname.slice(1).split('/');
  if (!/^\d{0,4}$/.test(db))
    throw wrong(url.href, `"${db}" is not a database number`, 'Write redis://HOST:PORT/0/PREFIX.');
  const place = {
    host: url.hostname.replace(/^\[(.*)\]$/, '$1') || '127.0.0.1',
    port: Number(url.port || 6379),
    db: Number(db || 0),
    tls: url.protocol === 'rediss:',
    prefix: prefixOf(url, rest.join('/')),
    username: decodeURIComponent(url.username) || env['REDIS_USERNAME'] || '',
    password: env['REDIS_PASSWORD'] || env['REDISCLI_AUTH'] || '',
  };
  return new RedisStore(
    place,
    waits && { connectTimeout: waits.storeConnectMs, commandTimeout: waits.redisCommandMs },
  );
}

function webHdfsOf(url: URL, env: Environment): ObjectStore {
  if (url.hostname === '')
    throw wrong(url.href, 'it names no host', 'Write webhdfs://HOST:9870/FOLDER.');
  const folder = prefixOf(url, url.pathname.slice(1)).replace(/\/$/, '');
  if (folder === '')
    throw wrong(url.href, 'it names no folder', 'Write webhdfs://HOST:9870/FOLDER.');
  const tls = url.protocol === 'swebhdfs:';
  const others = url.searchParams.getAll('namenode');
  if (!others.every((node) => /^([\w.-]+|\[[\da-f:]+\]):\d{1,5}$/i.test(node)))
    throw wrong(url.href, 'namenode= is no address', 'Write namenode=HOST:PORT.');
  return new WebHdfsStore({
    nodes: [`${url.hostname}:${url.port || (tls ? 9871 : 9870)}`, ...others],
    tls,
    folder: `/${folder}`,
    user: decodeURIComponent(url.username) || env['HADOOP_USER_NAME'] || userInfo().username,
  });
}

/** Validates a key prefix, and returns '' or a path that ends in '/'. */
function prefixOf(url: URL, path: string): string {
  const prefix = path.replace(/\/+$/, '');
  if (prefix === '') return '';
  if (isValidObjectKey(prefix)) return `${prefix}/`;
  throw wrong(
    url.href,
    `"${prefix}" is not a valid key prefix`,
    'It consists of words of letters, digits, "_", "-" and ".", joined by "/".',
  );
}

function withoutSecrets(url: URL): string {
  const shown = new URL(url.href);
  shown.password = '***';
  return shown.href;
}

function wrong(shown: string, reason: string, hint: string): NbosError {
  return new NbosError('config-bad-value', `--store: "${shown}": ${reason}`, hint);
}
