import { readFileSync } from 'node:fs';
import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import { normalizeGatewayUrl } from '../client/running-systems.ts';
import {
  type GatewayOptions,
  OPENID_SETTINGS_SCHEMA,
  type OpenIdSettings,
} from '../gateway/index.ts';
import type { Settings } from './settings.ts';

/**
 * Settings for logging in through JupyterHub or OpenID, in addition to our own tokens.
 * @throws NbosError usage, file-not-found, config-bad-value
 */
export function signInSettings(
  given: Settings,
): Pick<GatewayOptions['http'], 'jupyterhub' | 'openid'> {
  const hub = given.jupyterhub;
  const file = given.openid;
  const trustsAdmins = given['jupyterhub-admins'] ?? false;
  if (hub === undefined && trustsAdmins)
    throw new NbosError('usage', '--jupyterhub-admins requires --jupyterhub URL');
  return {
    ...(hub === undefined ? {} : { jupyterhub: { api: apiOf(hub), trustsAdmins } }),
    ...(file === undefined ? {} : { openid: openIdOf(file, given.url) }),
  };
}

/** Accepts the hub's base URL or its API URL, and returns the API URL. */
function apiOf(hub: string): string {
  return `${normalizeGatewayUrl(hub, '--jupyterhub').replace(/\/hub(\/api)?$/, '')}/hub/api`;
}

function openIdOf(path: string, url: string | undefined): OpenIdSettings {
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch {
    throw new NbosError(
      'file-not-found',
      `--openid: ${path} cannot be read`,
      'Name a JSON file; --openid none switches the login off.',
    );
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    // Omit the parser's message: it could quote the secret in the file.
    throw new NbosError('config-bad-value', `--openid: ${path} is not JSON`);
  }
  const settings = OPENID_SETTINGS_SCHEMA.safeParse({ url, ...(value as object) });
  if (settings.success) return settings.data;
  throw new NbosError('config-bad-value', `--openid: ${path}: ${z.prettifyError(settings.error)}`);
}
