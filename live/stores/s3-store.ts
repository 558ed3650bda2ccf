import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import type { PutObjectCommand, S3Client, S3ClientConfig } from '@aws-sdk/client-s3';
import { NbosError } from '../../core/errors.ts';
import { splitIntoChunks } from './checksummed-content.ts';
import type { ObjectContent, ObjectInfo, ObjectStore, OpenedObject, PutMode } from './store.ts';
import {
  rootCauseMessage,
  storeDeniedError,
  storeFullError,
  storeUnreachableError,
} from './store-errors.ts';

/** The bucket, key prefix and server of an object store in S3. */
export interface S3Location {
  bucket: string;
  /** Prefix of all object keys: '' or a path that ends in '/'. */
  prefix: string;
  /** URL of the S3 server; '' uses the AWS profile's endpoint, or Amazon's. */
  endpoint: string;
  /** AWS region of the bucket; '' uses the region of the AWS profile. */
  region: string;
}

const PART_BYTES = 8 * 2 ** 20;
const PARTS_AT_ONCE = 4;
/** Most parts into which an upload is split, safely below S3's limit of 10,000. */
const MAX_PARTS = 9_000;
const MAX_REMOVED = 1_000;
export const S3_CONNECT_TIMEOUT_MS = 5_000;
/** Age at which an unfinished multipart upload is aborted: its process died, and it costs money. */
const OLD_UPLOAD_MS = 24 * 3_600_000;

type Sdk = typeof import('@aws-sdk/client-s3');

/** An ObjectStore in Amazon S3 or a compatible server. Uses the SDK's default credentials. */
export class S3Store implements ObjectStore {
  readonly name: string;
  readonly #place: S3Location;
  readonly #config: S3ClientConfig;
  #opened: Promise<{ sdk: Sdk; client: S3Client }> | undefined;
  #swept = false;

  constructor(place: S3Location, config: S3ClientConfig = {}) {
    this.#place = place;
    this.#config = config;
    this.name = `s3://${place.bucket}/${place.prefix}`.replace(/\/$/, '');
  }

  put(
    key: string,
    content: ObjectContent,
    mode: PutMode,
    signal: AbortSignal,
    onSent = (): void => undefined,
  ): Promise<boolean> {
    return this.#told(async () => {
      const { sdk, client } = await this.#open();
      this.#sweep();
      if (mode === 'create' && (await this.#head(key, signal)) !== undefined) return false;
      const { Upload } = await import('@aws-sdk/lib-storage');
      const onlyNew = mode === 'create' ? { IfNoneMatch: '*' } : {};
      const body = { Body: Readable.from(content.open()), ContentLength: content.bytes };
      const upload = new Upload({
        client: uploadingClient(sdk, client, signal, onSent),
        params: { ...this.#at(key), ...body, ...onlyNew },
        partSize: Math.max(PART_BYTES, Math.ceil(content.bytes / MAX_PARTS)),
        queueSize: PARTS_AT_ONCE,
      });
      try {
        await upload.done();
      } catch (error) {
        if (statusOf(error) === 412) return false;
        throw error;
      }
      return true;
    });
  }

  get(key: string, from: number, signal: AbortSignal): Promise<OpenedObject | undefined> {
    return this.#told(async () => {
      const { sdk, client } = await this.#open();
      const range = from > 0 ? { Range: `bytes=${from}-` } : {};
      try {
        const command = new sdk.GetObjectCommand({ ...this.#at(key), ...range });
        const found = await client.send(command, { abortSignal: signal });
        const total = /\/(\d+)$/.exec(found.ContentRange ?? '')?.[1];
        // A server that ignores ranges sends the whole object.
        if (from > 0 && total === undefined)
          throw storeUnreachableError(this.name, 'it does not serve ranges of objects');
        const stream = this.#pieces(found.Body as Readable);
        const bytes = total ?? found.ContentLength ?? (await this.#head(key, signal))?.bytes;
        return bytes === undefined ? undefined : { bytes: Number(bytes), stream };
      } catch (error) {
        if (isAbsent(error)) return undefined;
        if (statusOf(error) !== 416) throw error;
        const info = await this.#head(key, signal);
        return info && { bytes: info.bytes, stream: Readable.from([]) };
      }
    });
  }

  head(key: string, signal: AbortSignal): Promise<ObjectInfo | undefined> {
    return this.#told(() => this.#head(key, signal));
  }

  async *list(prefix: string, signal: AbortSignal): AsyncGenerator<ObjectInfo> {
    const { bucket, prefix: own } = this.#place;
    let after: string | undefined;
    do {
      const page = await this.#told(async () => {
        const { sdk, client } = await this.#open();
        const next = after === undefined ? {} : { ContinuationToken: after };
        const command = new sdk.ListObjectsV2Command({
          Bucket: bucket,
          Prefix: own + prefix,
          ...next,
        });
        return client.send(command, { abortSignal: signal });
      });
      for (const { Key = '', Size = 0, LastModified } of page.Contents ?? [])
        yield {
          key: Key.slice(own.length),
          bytes: Size,
          modifiedAt: LastModified?.getTime() ?? Date.now(),
        };
      // Some servers end a listing with an empty token.
      const next = page.IsTruncated === false ? undefined : page.NextContinuationToken || undefined;
      if (next === undefined ? page.IsTruncated : next === after)
        throw storeUnreachableError(
          this.name,
          'the server cut a listing short, and gave no way to continue',
        );
      after = next;
    } while (after !== undefined);
  }

  remove(keys: readonly string[], signal: AbortSignal): Promise<void> {
    return this.#told(async () => {
      const { sdk, client } = await this.#open();
      for (let at = 0; at < keys.length; at += MAX_REMOVED) {
        const Objects = keys.slice(at, at + MAX_REMOVED).map((key) => this.#at(key));
        const command = new sdk.DeleteObjectsCommand({
          Bucket: this.#place.bucket,
          Delete: { Objects: Objects.map(({ Key }) => ({ Key })), Quiet: true },
        });
        // The SDK sends CRC32, and older MinIO and Dell ECS servers demand Content-MD5.
        command.middlewareStack.add(
          (next) => (args) => {
            const { headers, body } = args.request as {
              headers: Record<string, string>;
              body: string;
            };
            headers['content-md5'] = createHash('md5').update(body).digest('base64');
            return next(args);
          },
          { step: 'build' },
        );
        const { Errors } = await client.send(command, { abortSignal: signal });
        const [first] = Errors ?? [];
        if (first !== undefined)
          throw Object.assign(new Error(first.Message), { name: first.Code ?? '' });
      }
    });
  }

  async close(): Promise<void> {
    const opened = await this.#opened?.catch(() => undefined);
    opened?.client.destroy();
  }

  #at(key: string): { Bucket: string; Key: string } {
    return { Bucket: this.#place.bucket, Key: this.#place.prefix + key };
  }

  /** Imports the SDK lazily, because it is slow to load. */
  #open(): Promise<{ sdk: Sdk; client: S3Client }> {
    this.#opened ??= (async () => {
      const sdk = await import('@aws-sdk/client-s3');
      const { endpoint, region } = this.#place;
      const client = new sdk.S3Client({
        // Send checksums only where required. The SDK embeds them in the upload stream, which
        // corrupts objects on S3-compatible servers that do not support that encoding.
        requestChecksumCalculation: 'WHEN_REQUIRED',
        responseChecksumValidation: 'WHEN_REQUIRED',
        maxAttempts: 1,
        logger: SILENT,
        requestHandler: { connectionTimeout: S3_CONNECT_TIMEOUT_MS },
        ...(endpoint === '' ? {} : { endpoint, forcePathStyle: true }),
        ...(region === '' ? {} : { region }),
        ...this.#config,
      });
      return { sdk, client };
    })();
    return this.#opened;
  }

  async #head(key: string, signal: AbortSignal): Promise<ObjectInfo | undefined> {
    const { sdk, client } = await this.#open();
    try {
      const command = new sdk.HeadObjectCommand(this.#at(key));
      const found = await client.send(command, { abortSignal: signal });
      const modifiedAt = found.LastModified?.getTime() ?? Date.now();
      if (found.ContentLength !== undefined) return { key, bytes: found.ContentLength, modifiedAt };
      // A proxy may drop Content-Length. A listing has the size in its body.
      for await (const each of this.list(key, signal)) if (each.key === key) return each;
      throw storeUnreachableError(this.name, `it reports no size for ${key}`);
    } catch (error) {
      if (isAbsent(error)) return undefined;
      throw error;
    }
  }

  /** Aborts abandoned uploads, once per store and in the background. Failures are harmless. */
  #sweep(): void {
    if (this.#swept) return;
    this.#swept = true;
    const sweep = async (): Promise<void> => {
      const { sdk, client } = await this.#open();
      const { bucket: Bucket, prefix: Prefix } = this.#place;
      const { Uploads } = await client.send(
        new sdk.ListMultipartUploadsCommand({ Bucket, Prefix }),
      );
      for (const { Key, UploadId, Initiated } of Uploads ?? [])
        if (Initiated !== undefined && Date.now() - Initiated.getTime() > OLD_UPLOAD_MS)
          await client.send(new sdk.AbortMultipartUploadCommand({ Bucket, Key, UploadId }));
    };
    sweep().catch(() => undefined);
  }

  async *#pieces(body: Readable): AsyncGenerator<Uint8Array> {
    try {
      yield* body;
    } catch (error) {
      throw this.#errorOf(error);
    }
  }

  async #told<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw this.#errorOf(error);
    }
  }

  #errorOf(error: unknown): NbosError {
    if (error instanceof NbosError) return error;
    const { name } = error as Error;
    const status = statusOf(error);
    const reason = `${name}: ${rootCauseMessage(error)}`;
    if (/StorageFull|InsufficientStorage|QuotaExceeded/i.test(name) || status === 507)
      return storeFullError(this.name, reason);
    const region = regionOf(error);
    if (
      status === 301 ||
      name === 'AuthorizationHeaderMalformed' ||
      /Region is missing/.test(reason)
    )
      return new NbosError(
        'store-denied',
        `${this.name}: ${status === 0 ? 'no region is set' : 'the bucket is in another region'}`,
        `Add region=${region ?? 'NAME'} to the query of the store's URL, or set AWS_REGION.`,
      );
    if (status === 401 || status === 403 || DENIED.test(name) || DENIED.test(reason))
      return storeDeniedError(this.name, reason);
    return storeUnreachableError(this.name, reason);
  }
}

/** Silences the SDK's logger. Its errors are thrown, and the caller reports them. */
const SILENT = {
  trace: () => undefined,
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
};

const DENIED =
  /Credentials|ExpiredToken|InvalidToken|TokenRefresh|AccessDenied|InvalidAccessKey|NoSuchBucket/;

/** Wraps the client for one Upload, which by itself cannot abort a hanging request. */
function uploadingClient(
  sdk: Sdk,
  client: S3Client,
  abortSignal: AbortSignal,
  onSent: () => void,
): S3Client {
  function* sending(part: Uint8Array): Generator<Uint8Array> {
    for (const piece of splitIntoChunks(part)) {
      yield piece;
      onSent();
    }
  }
  const send = (command: PutObjectCommand): Promise<unknown> => {
    // Let the cleanup of a failed upload run even after `abortSignal` has fired. Ignore its errors,
    // which would hide the error that made the upload fail.
    if (command instanceof sdk.AbortMultipartUploadCommand)
      return client.send(command).catch(() => undefined);
    const { Body } = command.input;
    // Send the body as a stream: the SDK would hash a buffer to sign it, blocking the event loop.
    if (Body instanceof Uint8Array)
      Object.assign(command.input, {
        Body: Readable.from(sending(Body), { objectMode: false }),
        ContentLength: Body.length,
      });
    return client.send(command, { abortSignal });
  };
  return Object.create(client, { send: { value: send } });
}

function statusOf(error: unknown): number {
  const { $metadata } = error as { $metadata?: { httpStatusCode?: number } };
  return $metadata?.httpStatusCode ?? 0;
}

/** The bucket's region, as the server names it when it refuses a request. */
function regionOf(error: unknown): string | undefined {
  const { $response } = error as { $response?: { headers?: Record<string, string> } };
  return $response?.headers?.['x-amz-bucket-region'];
}

/** Whether the error means a missing object, as opposed to a missing bucket. */
function isAbsent(error: unknown): boolean {
  const { name } = error as Error;
  return name === 'NoSuchKey' || name === 'NotFound';
}
