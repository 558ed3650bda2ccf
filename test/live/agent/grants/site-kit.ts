import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../../live/protocol/wire/free-port.ts';
import { NotebookClient } from '../../../system/e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../../../system/e2e/system.ts';
import { fetched } from '../../gateway/server/http-server.ts';

export const [ANN, BOB, LAB] = [61_001, 61_002, 61_100];
export const [EVE, FINN, LEFT] = [61_011, 61_012, 61_013];
/** A system group of Ann's, which her kernels must not get. */
const DISK = 6;

export const missingRoot =
  spawnSync('unshare', ['--mount', 'true']).status === 0 ? '' : 'accounts need root and unshare';

/**
 * A site with the Unix users ann and bob, whose homes have mode 700. They exist only in the mount
 * namespace of the system under test. Eve's home is nested, Finn's is a link, and `left` expired.
 */
export class Site {
  readonly folder = mkdtempSync(join(tmpdir(), 'nbs-'));
  readonly homes = join(this.folder, 'home');
  readonly system = System.on(join(this.folder, 'data'));
  readonly #tokens = new Map<string, string>();
  readonly #clients: NotebookClient[] = [];

  constructor() {
    chmodSync(this.folder, 0o755);
    this.make('home', 0, 0, 0o711);
    this.make('home/ann', ANN, ANN, 0o700);
    this.make('home/bob', BOB, BOB, 0o700);
    this.make('home/shared', 0, LAB, 0o2775);
    this.make('home/physics', 0, 0, 0o755);
    this.make('home/physics/eve', EVE, EVE, 0o700);
    this.make('disk2', 0, 0, 0o755);
    symlinkSync(this.make('disk2/f1', FINN, FINN, 0o700), join(this.homes, 'finn'));
    const homes = { ann: ANN, bob: BOB, 'physics/eve': EVE, finn: FINN, left: LEFT };
    const user = ([home, id]: [string, number]) =>
      `${basename(home)}:x:${id}:${id}::${this.homes}/${home}:\n`;
    this.make('shadow', 0, 0, 0o600, 'ann:!:1::::::\nleft:*:1:::::2:\n');
    const added = {
      passwd: Object.entries(homes).map(user).join(''),
      group: `ann:x:${ANN}:\nbob:x:${BOB}:\nlab:x:${LAB}:ann\nraw:x:${DISK}:ann\n`,
    };
    for (const [name, lines] of Object.entries(added))
      writeFileSync(join(this.folder, name), readFileSync(`/etc/${name}`, 'utf8') + lines);
  }

  /** A folder; with `text`, a file. */
  make(path: string, uid: number, gid: number, mode: number, text?: string): string {
    const whole = join(this.folder, path);
    if (text === undefined) mkdirSync(whole);
    else writeFileSync(whole, text);
    chownSync(whole, uid, gid);
    chmodSync(whole, mode);
    return whole;
  }

  describe(settings: object): string {
    return this.make('site.json', 0, 0, 0o644, JSON.stringify(settings));
  }

  /** The words before a command that lets it see the site's Unix users. */
  get withUsers(): string[] {
    const binds = ['passwd', 'group', 'shadow'].map(
      (name) => `mount --bind "$0/${name}" /etc/${name}`,
    );
    return ['unshare', '--mount', 'sh', '-c', `${binds.join(' && ')} && exec "$@"`, this.folder];
  }

  async start(words: readonly string[]): Promise<void> {
    const port = words.includes('--restart-gateway') ? await findFreePort() : 0;
    const up = [
      'up',
      '--port',
      `${port}`,
      '--workspace',
      this.homes,
      ...words,
      ...LONG_HOST_TIMEOUT,
    ];
    await this.system.start(up, this.withUsers);
  }

  async admit(name: string): Promise<void> {
    const added = await this.ask('admin', 'POST', '/nbos/tokens', { name });
    assert.is(added.status, 201, JSON.stringify(added.body));
    this.#tokens.set(name, added.body.token);
  }

  tokenOf(user: string): string {
    return this.#tokens.get(user) ?? this.system.token;
  }

  async ask(user: string, method: string, path: string, json?: object) {
    const headers = { authorization: `token ${this.tokenOf(user)}` };
    const body = json && JSON.stringify(json);
    const answer = await fetched(this.system.url + path, {
      method,
      headers,
      ...(body && { body }),
    });
    return { status: answer.status, body: JSON.parse((await answer.text()) || '{}') };
  }

  /** `value` gives what a Python expression is, by way of JSON. */
  async kernel(user: string, wanted: { name?: string; path?: string; env?: object } = {}) {
    const env = { KERNEL_GPUS: '0', ...wanted.env };
    const { status, body } = await this.ask(user, 'POST', '/api/kernels', { ...wanted, env });
    assert.is(status, 201, JSON.stringify(body));
    const client = await NotebookClient.open(this.system.url, this.tokenOf(user), body.id);
    this.#clients.push(client);
    const run = async (code: string): Promise<string> => {
      const { reply, text } = await client.run(`import json, os\n${code}`);
      return reply['status'] === 'ok' ? text : `${reply['ename']}: ${reply['evalue']}`;
    };
    const value = async (expression: string): Promise<unknown> => {
      const text = await run(`print(json.dumps(${expression}))`);
      return /^\w+Error: /.test(text) ? text : JSON.parse(text);
    };
    const sleep = async (): Promise<void> => {
      const slept = await this.ask(user, 'POST', `/nbos/kernels/${body.id}/sleep`);
      assert.is(slept.status, 204, JSON.stringify(slept.body));
    };
    return { id: body.id as string, spec: body.name as string, run, value, sleep };
  }

  /** Files below the data directory that hold this text. */
  filesWith(text: string): string[] {
    const found = spawnSync('grep', ['-rlF', '-D', 'skip', text, this.system.data]);
    return found.stdout.toString().split('\n').filter(Boolean);
  }

  async stop(): Promise<void> {
    for (const client of this.#clients) client.close(true);
    const left = await this.system.stop();
    if (process.env['NBOS_KEEP'] === undefined) rmSync(this.folder, { recursive: true });
    assert.equal(left, [], 'processes left behind');
  }
}

/** Ann makes a `.venv` and installs its kernelspec. Both are hers alone, and run as her. */
export async function checkOwnEnvironments(site: Site, ann: string): Promise<string> {
  const venv = join(site.homes, 'ann/own/.venv');
  const first = await site.kernel(ann);
  await first.run(`import ipykernel, venv
venv.create("own/.venv", symlinks=True); venv.create("bare/.venv", symlinks=True)
packages = os.path.dirname(ipykernel.__path__[0])
!cd own/.venv/lib/*/site-packages && echo {packages} > base.pth
!${venv}/bin/python -m ipykernel install --user --name mine --env FLAVOUR mine`);
  const facts =
    '[os.getuid(), os.sys.prefix, os.popen("command -v python").read(), os.getenv("FLAVOUR")]';
  for (const [name, flavour] of [
    ['venv-own', null],
    ['mine', 'mine'],
  ] as const) {
    assert.ok((await site.ask(ann, 'GET', '/api/kernelspecs')).body.kernelspecs[name], name);
    assert.is((await site.ask('bob', 'POST', '/api/kernels', { name })).body.code, 'spec-unknown');
    const kernel = await site.kernel(ann, { name });
    assert.equal(await kernel.value(facts), [ANN, venv, `${venv}/bin/python\n`, flavour]);
  }
  const bare = await site.ask(ann, 'POST', '/api/kernels', { name: 'venv-bare' });
  assert.match(bare.body.message, 'bare/.venv/bin/python -m pip install ipykernel');
  return venv;
}
