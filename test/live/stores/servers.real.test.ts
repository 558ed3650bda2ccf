// time-limit: 600 s
import { Redis } from 'ioredis';
import { test } from 'uvu';
import { openStore } from '../../../live/stores/open-store.ts';
import { storeContract } from './contract.ts';
import { front } from './front.ts';
import { Line } from './line.ts';
import {
  missingHdfs,
  missingMoto,
  missingRedis,
  type Server,
  startHdfs,
  startMoto,
  startRedis,
} from './servers.ts';

const started = new Map<string, Promise<Server>>();
let made = 0;

/** One server of a kind for all tests of this file. */
function server(kind: string, start: () => Promise<Server>): Promise<Server> {
  const known = started.get(kind) ?? start();
  started.set(kind, known);
  return known;
}

test.after(async () => {
  for (const each of started.values())
    await each.then(
      (known) => known.stop(),
      () => undefined,
    );
});

const AWS = { AWS_ACCESS_KEY_ID: 'key', AWS_SECRET_ACCESS_KEY: 'secret' };

const HTTP_WRITE = /^(PUT|POST|DELETE) /;

async function newBucket(port: number): Promise<string> {
  Object.assign(process.env, AWS);
  const endpoint = `http://127.0.0.1:${port}`;
  const bucket = `bucket-${++made}`;
  await fetch(`${endpoint}/${bucket}`, { method: 'PUT' });
  return `s3://${bucket}/some/prefix?endpoint=${endpoint}`;
}

function closeAll(...parts: { close(): void }[]): void {
  for (const part of parts) part.close();
}

function hadoopError(exception: string): string {
  return JSON.stringify({ RemoteException: { exception, message: 'refused' } });
}

storeContract(test, {
  name: 's3',
  missing: missingMoto,
  open: async () => openStore(await newBucket((await server('moto', startMoto)).port)),
  troubled: async () => {
    const s3 = await front((await server('moto', startMoto)).port);
    const line = await Line.to(s3.port, HTTP_WRITE);
    return {
      url: await newBucket(line.port),
      line,
      refuseRemovals: () => s3.refuse(/[?&]delete/, '<Error><Code>AccessDenied</Code></Error>'),
      close: () => closeAll(line, s3),
    };
  },
});

storeContract(test, {
  name: 'redis',
  missing: missingRedis,
  open: async () => {
    const { port } = await server('redis', startRedis);
    return openStore(`redis://127.0.0.1:${port}/0/of-${++made}`);
  },
  troubled: async () => {
    const [first, second] = await Promise.all([startRedis(), startRedis()]);
    const line = await Line.to(first.port, /\r\n(set|eval)\r\n/i);
    const admin = new Redis(first.port, '127.0.0.1');
    return {
      url: `redis://127.0.0.1:${line.port}/2/a`,
      line,
      refuseRemovals: async () => void (await admin.acl('SETUSER', 'default', '-unlink')),
      changeRole: async () => {
        await admin.replicaof('127.0.0.1', second.port);
        line.target = second.port;
      },
      close: async () => {
        admin.disconnect();
        line.close();
        await Promise.all([first.stop(), second.stop()]);
      },
    };
  },
});

storeContract(test, {
  name: 'webhdfs',
  missing: missingHdfs,
  open: async () => {
    const { port } = await server('hdfs', startHdfs);
    return openStore(`webhdfs://127.0.0.1:${port}/store/of-${++made}`);
  },
  // Two fronts stand for two name nodes. They carry the data too, as HttpFS does.
  troubled: async () => {
    const { port } = await server('hdfs', startHdfs);
    const [first, second] = await Promise.all([front(port), front(port)]);
    const line = await Line.to(second.port, HTTP_WRITE);
    const standby = hadoopError('StandbyException');
    first.refuse(/./, standby);
    return {
      url: `webhdfs://127.0.0.1:${first.port}/store/of-${++made}?namenode=127.0.0.1:${line.port}`,
      line,
      refuseRemovals: () => second.refuse(/op=DELETE/, hadoopError('AccessControlException')),
      changeRole: () => {
        first.refuse(/^$/, '');
        second.refuse(/./, standby);
      },
      close: () => closeAll(line, first, second),
    };
  },
});

test.run();
