import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { APIRequestContext } from 'playwright-core';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { writeCertificate } from './kit.ts';

const HOME = join(PROJECT_ROOT, '.cache/keycloak');
/** Not the gateway's address, so that the browser applies its rules for cross-site cookies. */
const ADDRESS = '127.0.0.2';

export const missingKeycloak: string = existsSync(join(HOME, 'complete'))
  ? ''
  : 'Keycloak is not in .cache/keycloak (.ci/install keycloak installs it)';

/** A real Keycloak in production mode, with TLS and an empty database. */
export class Keycloak {
  readonly url: string;
  /** the password of the administrator and of all users */
  readonly password: string = randomBytes(16).toString('hex');
  readonly started: Promise<void>;
  readonly #process: ChildProcess;
  readonly #http: APIRequestContext;

  /** Writes its certificate to `folder`. */
  constructor(folder: string, port: number, http: APIRequestContext) {
    this.url = `https://${ADDRESS}:${port}`;
    this.#http = http;
    writeCertificate(folder, ADDRESS);
    const env = {
      ...process.env,
      KC_CACHE: 'local',
      KC_HOSTNAME: this.url,
      KC_HTTP_HOST: ADDRESS,
      KC_HTTPS_PORT: String(port),
      KC_HTTPS_CERTIFICATE_FILE: join(folder, 'cert.pem'),
      KC_HTTPS_CERTIFICATE_KEY_FILE: join(folder, 'key.pem'),
      KC_BOOTSTRAP_ADMIN_USERNAME: 'admin',
      KC_BOOTSTRAP_ADMIN_PASSWORD: this.password,
    };
    const child = spawn(join(HOME, 'bin/kc.sh'), ['start', '--optimized'], { env });
    this.#process = child;
    this.started = new Promise((resolve, reject) => {
      let output = '';
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', (text: Buffer) => {
          output = (output + text.toString()).slice(-10_000);
          if (output.includes('Listening on:')) resolve();
        });
      child.on('close', (code) => reject(new Error(`Keycloak exited with ${code}:\n${output}`)));
    });
  }

  /** Calls the admin API below /admin/realms. Returns the path of what a POST has created. */
  async admin(method: string, path: string, data?: object): Promise<string> {
    const { url, password } = this;
    const login = await this.#http.post(`${url}/realms/master/protocol/openid-connect/token`, {
      form: { grant_type: 'password', client_id: 'admin-cli', username: 'admin', password },
    });
    const headers = { authorization: `Bearer ${(await login.json()).access_token}` };
    const base = `${url}/admin/realms`;
    const answer = await this.#http.fetch(base + path, { method, headers, data });
    assert.ok(answer.ok(), `${method} ${path}: ${answer.status()} ${await answer.text()}`);
    return answer.headers()['location']?.slice(base.length) ?? '';
  }

  async stop(): Promise<void> {
    if (this.#process.kill('SIGTERM')) await once(this.#process, 'exit');
  }
}
