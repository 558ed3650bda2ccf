// The service `setup` of compose.yaml. It runs as root before each start, with NBOS_DIR at /site.
// It keeps the keys, passwords and site file of earlier starts.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  writeFileSync,
} from 'node:fs';
import { isIPv6 } from 'node:net';
import { dirname } from 'node:path';
import { listeningOf } from './listening.mjs';

const { NBOS_DIR, NBOS_PORT, NBOS_KERNEL_PYTHON, ALERT_WEBHOOK } = process.env;
/** The image that the service `kernel-image` builds. */
const IMAGE = `notebookos/kernel:compose-${NBOS_KERNEL_PYTHON || '3.15'}`;
/** Matches the images that Compose has built. Before 0.10.0, the name had no Python version. */
const COMPOSE_IMAGE = /notebookos\/kernel:compose(?:-([\d.]+))?(?=")/g;
/** The uid and gid of the gateway and of kernels. */
const USER = 1000;
const GATEWAY_SCRIPTS = [
  'as-gateway',
  'gateway-flags.mjs',
  'listening.mjs',
  'nbos',
  'start-gateway',
];
const FIRST_SITE = {
  store: 'file:/store',
  docker: { image: IMAGE, network: 'nbos' },
  gateway: { host: '127.0.0.1', listen: '127.0.0.1:7400' },
  agents: { join: ['127.0.0.1:7400'] },
};

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

/** Writes the file if it is missing, and returns its content. */
function provide(path, text) {
  if (!existsSync(path)) write(path, text);
  return readFileSync(path, 'utf8');
}

function provideSecret(path) {
  return provide(path, randomBytes(24).toString('hex'));
}

/** A site keeps its image, and so its Python, until the operator sets NBOS_KERNEL_PYTHON. */
function applyKernelPython(text) {
  const [other, python = '3.11'] =
    [...text.matchAll(COMPOSE_IMAGE)].find(([name]) => name !== IMAGE) ?? [];
  if (other === undefined) return;
  if (NBOS_KERNEL_PYTHON) write('config/site.json', text.replace(COMPOSE_IMAGE, IMAGE));
  else
    console.error(
      `Kernels keep ${other}. To rebuild their image, put NBOS_KERNEL_PYTHON=${python} into .env.`,
    );
}

function provideSite() {
  const text = provide('config/site.json', `${JSON.stringify(FIRST_SITE, null, 2)}\n`);
  applyKernelPython(text);
  try {
    return JSON.parse(text);
  } catch ({ message }) {
    console.error(`${NBOS_DIR}/private/config/site.json: expected JSON: ${message}`);
    console.error('Correct it, and run docker compose up -d again.');
    process.exit(1);
  }
}

/** Where Prometheus finds the gateway. */
function targetOf(gateway) {
  const { address: host, hasTls } = listeningOf(gateway, 'gateway');
  const address = ['0.0.0.0', '::'].includes(host) ? '127.0.0.1' : host;
  return {
    targets: [`${isIPv6(address) ? `[${address}]` : address}:${NBOS_PORT}`],
    labels: { __scheme__: hasTls ? 'https' : 'http' },
  };
}

// Only root may enter this directory on the machine. The files below it are readable, because
// containers run as various users. Each container mounts only its own secrets.
mkdirSync('/site/private', { recursive: true });
chmodSync('/site/private', 0o700);
process.chdir('/site/private');

mkdirSync('../notebooks', { recursive: true });
if (readdirSync('../notebooks').length === 0) chownSync('../notebooks', USER, USER);
// The log collector mounts this directory, and Docker would create it for root.
mkdirSync('gateway/logs', { recursive: true });
for (const folder of ['gateway', 'gateway/logs']) chownSync(folder, USER, USER);
chmodSync('gateway', 0o700);

// Copy the scripts, because the operator's umask may keep the gateway's user from reading the
// checkout.
for (const name of GATEWAY_SCRIPTS) {
  write(`scripts/${name}`, readFileSync(`/compose/${name}`));
  chmodSync(`scripts/${name}`, 0o755);
}

if (!existsSync('secrets/agent/h1.keys')) {
  execFileSync('nbos', ['keys', '--data=/tmp/keys', '--out=/tmp/keys', '--hosts=h1']);
  write('secrets/gateway/gateway.keys', readFileSync('/tmp/keys/gateway.keys'));
  write('secrets/agent/h1.keys', readFileSync('/tmp/keys/h1.keys'));
}
write('secrets/prometheus/nbos_token', provideSecret('secrets/gateway/token'));
provideSecret('secrets/grafana/grafana_password');
write('secrets/alertmanager/alert_webhook', ALERT_WEBHOOK);
write('prometheus/targets.yml', JSON.stringify([targetOf(provideSite().gateway)]));
