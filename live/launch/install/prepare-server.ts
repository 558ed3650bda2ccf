import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { findPython } from '../../agent/index.ts';
import { isCertificateFor } from '../../doctor/checks/certificate.ts';
import { unbracketIpv6 } from '../../protocol/wire/addresses.ts';
import { commandSucceeds, type InstallActionRunner } from './install-action-runner.ts';
import { KERNEL_VENV_FOLDER, SELF_SIGNED_TLS_PATHS, SERVICE_NAME } from './installed-paths.ts';

/** Checks and makes what the service needs: programs that everybody can run, and a certificate. */

/** An account without rights, which stands for the users and the gateway. */
const ANYBODY = process.getuid?.() === 0 ? 65_534 : undefined;
/** Apple's systems refuse a certificate that lasts longer. */
const CERTIFICATE_DAYS = 825;
const RENEW_WITHIN_MS = 30 * 86_400_000;
const SUBJECT = 'CN=NotebookOS self-signed';
/** Replaces the system's configuration, whose extensions OpenSSL 1.1.1 would add to ours. */
const OPENSSL_CONFIG = '/etc/nbos/openssl.cnf';
/** The identifier of the extension basicConstraints, as a certificate encodes it. */
const CONSTRAINTS = Buffer.from('0603551d13', 'hex');

/**
 * The command line with which the service starts this program.
 * @throws NbosError account-refused
 */
export function serviceCommandLine(): string[] {
  const program = [process.execPath, realpathSync(process.argv[1]!)];
  if (commandSucceeds([...program, '--version'], ANYBODY)) return program;
  throw new NbosError(
    'account-refused',
    `other accounts cannot run ${program.join(' ')}, and the gateway does not run as root`,
    'Install Node outside any home directory, and this package with sudo npm install -g.',
  );
}

/**
 * Checks that systemd starts this Node and this package. An edited unit or a drop-in may still name
 * earlier ones, and a restart would then go on with those, or fail.
 * @throws NbosError change-refused
 */
export function assertServiceRuns(program: readonly string[]): void {
  const words = ['show', '--property=ExecStart', SERVICE_NAME];
  const { stdout } = spawnSync('systemctl', words, { encoding: 'utf8' });
  const named = (stdout ?? '').match(/(?<=[ =])\/\S*\/(?:node|dist\/cli\/main\.js)(?= )/g) ?? [];
  const other = named.find((path) => !existsSync(path) || !program.includes(realpathSync(path)));
  if (other === undefined || program.some((path) => /\s/.test(path))) return;
  throw new NbosError(
    'change-refused',
    `the service still starts ${other}, because its unit has your changes`,
    `Make its ExecStart begin with ${program.join(' ')}, and run this command again. systemctl cat ${SERVICE_NAME} shows the files.`,
  );
}

/**
 * The kernels' Python: the wanted one, or the first with ipykernel, or that of a new environment.
 * @throws NbosError python-missing, child-failed
 */
export async function prepareKernelPython(
  machine: InstallActionRunner,
  wanted = '',
): Promise<string> {
  const isShared = (path: string): boolean =>
    commandSucceeds([path, '-s', '-c', 'import ipykernel'], ANYBODY);
  const search = findPython({ python: wanted, outer: process.env, cwd: '/' });
  const found = await (wanted === '' ? search.catch(() => undefined) : search);
  if (found !== undefined && isShared(found.path)) return found.path;
  if (wanted !== '')
    throw new NbosError(
      'python-missing',
      `users cannot run ${wanted} or import its ipykernel`,
      'Name an environment that everybody may read with --python, for example one in /opt.',
    );
  const python = join(KERNEL_VENV_FOLDER, 'bin', 'python');
  const otherwise = 'or name a Python that has ipykernel with --python.';
  machine.run(
    ['/usr/bin/python3', '-m', 'venv', KERNEL_VENV_FOLDER],
    `Install python3-venv, ${otherwise}`,
  );
  // With Pygments 3, IPython 9.19 shows the colour codes in its tracebacks as text.
  const packages = ['ipykernel', 'pygments==2.21.1'];
  machine.run([python, '-m', 'pip', 'install', ...packages], `Check the network, ${otherwise}`);
  return python;
}

/** The file, or a directory above it, that belongs to another user than root, if there is one. */
export function findNonRootOwnedPath(path: string): string | undefined {
  if ((statSync(path, { throwIfNoEntry: false })?.uid ?? 0) !== 0) return path;
  return dirname(path) === path ? undefined : findNonRootOwnedPath(dirname(path));
}

/**
 * Checks that this machine knows the server's name. The service and commands connect to that name.
 * @throws NbosError usage
 */
export async function checkHostnameResolves(url: string): Promise<void> {
  const name = unbracketIpv6(new URL(url).hostname);
  await lookup(name).catch(() => {
    throw new NbosError(
      'usage',
      `the name ${name} does not resolve on this machine`,
      'Add it to /etc/hosts, or give the name or address that users reach: --url https://NAME:8443',
    );
  });
}

/**
 * Makes the self-signed certificate for `url`, and renews it when its name or its time requires.
 * Returns false, and changes nothing, if the operator has put another certificate in its place.
 */
export async function ensureSelfSignedCert(
  machine: InstallActionRunner,
  url: string,
): Promise<boolean> {
  const { tlsCert, tlsKey } = SELF_SIGNED_TLS_PATHS;
  const name = unbracketIpv6(new URL(url).hostname);
  const names = new Set([`${isIP(name) ? 'IP' : 'DNS'}:${name}`]);
  if (existsSync(tlsCert)) {
    const certificate = readCertificate(tlsCert);
    if (certificate?.issuer !== SUBJECT) return false;
    const lasts = Date.parse(certificate.validTo) > Date.now() + RENEW_WITHIN_MS;
    // With OpenSSL 1.1.1, version 0.4.0 wrote this extension twice, which clients refuse.
    const isValid =
      certificate.raw.indexOf(CONSTRAINTS) === certificate.raw.lastIndexOf(CONSTRAINTS);
    if (lasts && isValid && isCertificateFor(certificate, name) && existsSync(tlsKey)) {
      // A key from a backup has root's group.
      if (statSync(tlsKey).gid === 0) machine.run(['chown', `root:${SERVICE_NAME}`, tlsKey]);
      return true;
    }
    // A running service takes the new certificate at once, but keeps its old name until a restart.
    for (const old of certificate.subjectAltName?.split(', ') ?? [])
      names.add(old.replace('IP Address', 'IP'));
  }
  const openssl = (words: string, ...more: string[]): void =>
    machine.run(['openssl', ...words.split(' '), ...more], 'Install openssl, or give --tls-cert.');
  if (!existsSync(tlsKey))
    openssl(`genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out ${tlsKey}`);
  machine.run(['chown', `root:${SERVICE_NAME}`, tlsKey]);
  machine.run(['chmod', '640', tlsKey]);
  const extensions = [
    `subjectAltName=${[...names].join()}`,
    // Users will trust this certificate, so it must not be able to vouch for other sites.
    'basicConstraints=critical,CA:FALSE',
    'extendedKeyUsage=serverAuth',
  ].flatMap((each) => ['-addext', each]);
  const request = `req -x509 -new -days ${CERTIFICATE_DAYS} -key ${tlsKey} -out ${tlsCert}`;
  await machine.write(OPENSSL_CONFIG, '[req]\ndistinguished_name = name\n[name]\n');
  openssl(request, '-config', OPENSSL_CONFIG, '-subj', `/${SUBJECT}`, ...extensions);
  return true;
}

/** Undefined if the file is no certificate, which the doctor then reports. */
export function readCertificate(path: string): X509Certificate | undefined {
  try {
    return new X509Certificate(readFileSync(path));
  } catch {
    return undefined;
  }
}
