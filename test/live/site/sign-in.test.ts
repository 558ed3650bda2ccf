import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { signInSettings } from '../../../live/site/sign-in-settings.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbos-sign-in-'));
test.after(() => rmSync(folder, { recursive: true }));

const errorOf = (given: Record<string, unknown>): string => {
  try {
    signInSettings(given);
  } catch (error) {
    return (error as Error).message;
  }
  return 'no error';
};

test('a JupyterHub is found by its own address and by that of its API', () => {
  const api = 'https://hub.example/lab/hub/api';
  for (const jupyterhub of ['https://hub.example/lab/', 'https://hub.example/lab/hub', api])
    assert.equal(signInSettings({ jupyterhub }), { jupyterhub: { api, trustsAdmins: false } });
  assert.match(errorOf({ jupyterhub: 'hub:8000' }), /^--jupyterhub: expected a URL/);
  assert.match(errorOf({ 'jupyterhub-admins': true }), /^--jupyterhub-admins requires/);
});

test('the file of an OpenID provider must say who may come in, and errors hold no secret', () => {
  const openid = join(folder, 'openid.json');
  const settings = {
    issuer: 'https://login.example',
    clientId: 'n',
    clientSecret: 'secret-word',
    url: 'https://nbos.example/',
    allow: 'everyone',
  };
  const errorWith = (text: string): string => {
    writeFileSync(openid, text);
    return errorOf({ openid });
  };
  assert.is(errorWith(JSON.stringify(settings)), 'no error');
  assert.is(signInSettings({ openid }).openid?.url, 'https://nbos.example');
  const wrong = [
    [JSON.stringify({ ...settings, allow: undefined }), /allow/],
    [JSON.stringify({ ...settings, url: 'http://nbos.example' }), /must begin with https/],
    [`${JSON.stringify(settings)}}`, /is not JSON$/],
  ] as const;
  for (const [text, message] of wrong) {
    assert.match(errorWith(text), message);
    assert.not.match(errorWith(text), /secret-word/);
  }
  assert.match(errorOf({ openid: join(folder, 'none') }), /cannot be read/);
});

test.run();
