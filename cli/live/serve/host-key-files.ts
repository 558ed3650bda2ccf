import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { kubernetesApiFromEnv } from '../../../live/launch/kubernetes-api.ts';
import { createKubernetesSecret } from '../../../live/launch/kubernetes-secret.ts';
import { type GatewayKeys, loadGatewayKeys } from '../../../live/protocol/keys/gateway-keys.ts';
import {
  HOST_KEYS_FORMAT,
  type HostKeys,
  readHostKeys,
  SHARED_KEY_PAIR_NAME,
} from '../../../live/protocol/keys/host-keys.ts';
import {
  AllowList,
  allowKey,
  type KeyPair,
  loadOrCreateKeyPair,
  newKeyPair,
} from '../../../live/protocol/keys/keys.ts';
import { loadEncryptionKey } from '../../../live/protocol/keys/store-encryption.ts';
import { dataFolder } from '../../../live/site/cluster-file.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { unwritableError } from '../../../util/files/output.ts';
import {
  getString,
  isFlagSet,
  type ParsedArguments,
  parseCommaList,
  printResult,
} from '../../arguments.ts';
import { dataFolderFromFlags } from '../setting-flags.ts';

const HOST = /^[A-Za-z0-9_-]{1,32}$/;
const GATEWAY = 'gateway';

/**
 * `nbos keys`, run on the gateway's machine: writes the key files that hosts need to join.
 * OUT/ID.keys is for each named host, and OUT/agents.keys for hosts that must share a key. Existing
 * key pairs are kept. OUT/gateway.keys holds the gateway's own keys, for a gateway that runs
 * without this data directory.
 * @throws NbosError usage, file-exists, file-unwritable, key-invalid
 */
export async function writeHostKeyFiles(given: ParsedArguments): Promise<void> {
  const data = dataFolder(dataFolderFromFlags(given));
  const folder = join(data, 'keys');
  const named = namedHosts(getString(given, 'hosts'));
  const out = resolve(getString(given, 'out') ?? join(folder, 'hosts'));
  await mkdir(out, { recursive: true, mode: 0o700 }).catch((error) => {
    throw unwritableError(out, error);
  });
  const gateway = (await loadOrCreateKeyPair(folder, GATEWAY)).publicKey;
  const seal = await loadEncryptionKey(folder);
  const list = new AllowList(folder);
  const pairs = new Map<string, KeyPair>();
  const renew = isFlagSet(given, 'renew');
  for (const id of named) pairs.set(id, await pairFor(id, out, list.keyOf(id), renew));
  const isElsewhere =
    list.keyOf(SHARED_KEY_PAIR_NAME) !== undefined &&
    !existsSync(fileOf(out, SHARED_KEY_PAIR_NAME));
  if (named.length === 0 || !isElsewhere)
    pairs.set(
      SHARED_KEY_PAIR_NAME,
      await pairFor(
        SHARED_KEY_PAIR_NAME,
        out,
        list.keyOf(SHARED_KEY_PAIR_NAME),
        renew && named.length === 0,
      ),
    );
  const known = list.names();
  for (const [id, pair] of pairs) known.set(id, pair.publicKey);
  for (const [id, pair] of pairs) {
    // Write the host's key file before adding its key to the allow list. In the other order, a
    // crash could leave an allowed key without a file, which only --renew repairs.
    const hosts = Object.fromEntries([...known].filter(([name]) => name !== id));
    const host = id === SHARED_KEY_PAIR_NAME ? '' : id;
    const keys: HostKeys = { v: HOST_KEYS_FORMAT, host, pair, gateway, hosts, seal };
    await write(out, id, keys);
    await allowKey(folder, id, pair.publicKey);
  }
  await write(out, GATEWAY, await loadGatewayKeys(folder));
  const secret = getString(given, 'secret');
  if (secret !== undefined) {
    const isNew = await createKubernetesSecret(
      secret,
      out,
      kubernetesApiFromEnv(process.env, '--secret'),
    );
    const text = isNew ? `made the secret ${secret}` : `the secret ${secret} is there already`;
    printResult(given, text, { secret, isNew });
    return;
  }
  const files = [GATEWAY, ...pairs.keys()].map((id) => fileOf(out, id));
  const text = [...files, 'Bring each host its own file, over a channel that you trust, and join:'];
  text.push('  nbos agent --join tcp://GATEWAY:PORT --keys ID.keys');
  printResult(given, text.join('\n'), { gateway, files });
}

function namedHosts(text: string | undefined): string[] {
  if (text === undefined) return [];
  const ids = [...new Set(parseCommaList('hosts', text))];
  for (const id of ids) {
    if (HOST.test(id) && id !== GATEWAY && id !== SHARED_KEY_PAIR_NAME) continue;
    throw new NbosError(
      'usage',
      `--hosts: "${id}" cannot be the id of a host`,
      `Use 1 to 32 letters, digits, _ and -, but not ${GATEWAY} or ${SHARED_KEY_PAIR_NAME}.`,
    );
  }
  return ids;
}

/** The host's existing key pair from its file, or a new pair if it has none or with `renew`. */
async function pairFor(
  id: string,
  out: string,
  allowed: string | undefined,
  renew: boolean,
): Promise<KeyPair> {
  if (renew || allowed === undefined) return newKeyPair();
  const path = fileOf(out, id);
  if (existsSync(path)) {
    const { pair } = await readHostKeys(path);
    if (pair.publicKey === allowed) return pair;
  }
  throw new NbosError(
    'file-exists',
    `${id} has keys already, and ${path} is not their file`,
    'Name the folder of that file with --out, or give --renew: then the old keys are revoked.',
  );
}

function fileOf(out: string, id: string): string {
  return join(out, `${id}.keys`);
}

async function write(out: string, id: string, keys: HostKeys | GatewayKeys): Promise<void> {
  const path = fileOf(out, id);
  await writeFileAtomically(path, `${JSON.stringify(keys, null, 2)}\n`).catch((error) => {
    throw unwritableError(path, error);
  });
}
