import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { succeeds } from '../../../util/async/succeeds.ts';
import type { AdminClient } from '../admin-client.ts';
import type { NotebookBytes } from './notebook-json-editor.ts';

/**
 * Signs the last notebook on standard input as nbformat does, unless one before it is unsigned.
 * It needs only Python's own library: a shell's python3 often lacks nbformat, whose import also
 * takes half a second. A notebook arrives cell by cell, so that it is never in memory whole.
 */
const PROGRAM = `
import hmac, json, sqlite3, sys, time
folder, count, stdin = sys.argv[1], int(sys.argv[2]), sys.stdin.buffer
def read():
    return json.loads(stdin.read(int(stdin.readline())))
def feed(mac, value):
    if isinstance(value, dict):
        for key in sorted(value):
            mac.update(key.encode())
            feed(mac, value[key])
    elif isinstance(value, (list, map)):
        for each in value:
            feed(mac, each)
    else:
        mac.update(str(value).encode())
def without(keys, holder):
    for key in keys:
        holder.get('metadata', {}).pop(key, None)
    return holder
def signature():
    notebook = without(['signature', 'orig_nbformat', 'orig_nbformat_minor'], read())
    notebook['cells'] = map(lambda _: without(['trusted'], read()), range(read()))
    mac = hmac.new(open(folder + '/notebook_secret', 'rb').read(), digestmod='sha256')
    feed(mac, notebook)
    return mac.hexdigest()
*old, new = [signature() for _ in range(count)]
with sqlite3.connect(folder + '/nbsignatures.db') as db:
    find = "SELECT 1 FROM nbsignatures WHERE algorithm = 'sha256' AND signature = ?"
    has = lambda each: db.execute(find, [each]).fetchone()
    if all(map(has, old)) and not has(new):
        db.execute("INSERT INTO nbsignatures (algorithm, signature, last_seen) VALUES ('sha256', ?, ?)",
                   [new, time.strftime('%Y-%m-%d %H:%M:%S', time.gmtime())])
`;
const MAX_SIGN_MS = 30_000;

/**
 * Makes the gateway, and Jupyter on this machine, trust a notebook's new version if they trusted
 * the old one, or if that had no output which could run. The new outputs come from the user's own
 * kernel. In an untrusted notebook, widgets and JavaScript figures are shown as text. Returns false
 * if such outputs may have lost Jupyter's trust.
 */
export async function carryOverTrust(
  client: Pick<AdminClient, 'send'>,
  old: NotebookBytes,
  now: NotebookBytes,
): Promise<boolean> {
  const condition = old.needsTrust ? old : undefined;
  const body = { from: condition && hashOf(condition), to: hashOf(now) };
  const [isSigned] = await Promise.all([
    sign(condition ? [condition, now] : [now]),
    succeeds(client.send('/nbos/trust', { method: 'POST', body })),
  ]);
  return isSigned || !now.needsTrust;
}

function hashOf({ pieces }: NotebookBytes): string {
  return pieces.reduce((hash, piece) => hash.update(piece), createHash('sha256')).digest('hex');
}

async function sign(versions: readonly NotebookBytes[]): Promise<boolean> {
  const folder = jupyterDataFolder();
  // Jupyter makes these files when it first opens a notebook.
  if (!['notebook_secret', 'nbsignatures.db'].every((name) => existsSync(join(folder, name))))
    return true;
  const python = spawn('python3', ['-I', '-S', '-c', PROGRAM, folder, `${versions.length}`], {
    stdio: ['pipe', 'ignore', 'ignore'],
    timeout: MAX_SIGN_MS,
  });
  const input = versions
    .flatMap(({ frame, cells }) => [frame, Buffer.from(`${cells.length}`), ...cells])
    .flatMap((json) => [`${json.length}\n`, json]);
  await Promise.all([succeeds(once(python, 'close')), succeeds(pipeline(input, python.stdin))]);
  return python.exitCode === 0;
}

function jupyterDataFolder(): string {
  const { JUPYTER_DATA_DIR, XDG_DATA_HOME } = process.env;
  if (JUPYTER_DATA_DIR) return JUPYTER_DATA_DIR;
  if (process.platform === 'darwin') return join(homedir(), 'Library/Jupyter');
  return join(XDG_DATA_HOME || join(homedir(), '.local/share'), 'jupyter');
}
