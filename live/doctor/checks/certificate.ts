import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { unbracketIpv6 } from '../../protocol/wire/addresses.ts';
import { type DoctorCheck, okResult, problemResult, warningResult } from '../finding.ts';

const SOON_MS = 14 * 86_400_000;

/** Checks that clients will accept the gateway's certificate. */
export const CERTIFICATE_CHECK: DoctorCheck = {
  name: 'tls',
  applies: ({ certificate }) => certificate !== undefined,
  async run(subject) {
    const { cert, key, name } = subject.certificate!;
    const certificate = new X509Certificate(await readFile(cert));
    if (!certificate.checkPrivateKey(createPrivateKey(await readFile(key))))
      return [
        problemResult(`${key} is not the key of ${cert}`, 'Name a matching certificate and key.'),
      ];
    if (name !== '' && !isCertificateFor(certificate, unbracketIpv6(name))) {
      const names = certificate.subjectAltName ?? certificate.subject;
      return [
        problemResult(`${cert} is for ${names}, not for ${name}`, 'Correct it or gateway.url.'),
      ];
    }
    const end = new Date(certificate.validTo);
    const found = `${cert} is valid until ${end.toISOString().slice(0, 10)}`;
    const leftMs = end.getTime() - Date.now();
    if (leftMs > SOON_MS) return [okResult(found)];
    return [
      (leftMs > 0 ? warningResult : problemResult)(
        found,
        'Renew it; the gateway reloads the files.',
      ),
    ];
  },
};

/** Whether the certificate is valid for this host name or IP address. */
export function isCertificateFor(certificate: X509Certificate, host: string): boolean {
  return (isIP(host) ? certificate.checkIP(host) : certificate.checkHost(host)) !== undefined;
}
