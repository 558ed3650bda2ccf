import { spawn } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { blocksOfManual } from './kit.ts';

const NGINX = '/usr/sbin/nginx';
export const missingNginx = existsSync(NGINX) ? '' : 'nginx is not installed (Debian: nginx-light)';
const LOCATION = blocksOfManual('Behind a proxy')[1]!;
const APP_LOCATION = blocksOfManual('Web apps').at(-1)!;
/** Browsers resolve every name below `localhost` to the loopback. */
export const APP_HOST = 'apps.gpu.localhost';

/** One process with the manual's configuration, and all its files in `folder`. */
export function startNginx(folder: string, port: number, gateway: string, apps?: string) {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  writeFileSync(
    join(folder, 'nginx.conf'),
    `daemon off; master_process off; pid nginx.pid; user root; events {}
    http {
      access_log off;
      ${temporary.map((name) => `${name}_temp_path ${name};`).join(' ')}
      server {
        listen 127.0.0.1:${port} ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem;
        ${LOCATION.replace('http://127.0.0.1:8888', gateway)}
      }
      server {
        listen 127.0.0.1:${port} ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem;
        server_name ${APP_HOST};
        ${apps ? APP_LOCATION.replace('http://127.0.0.1:8889', apps) : ''}
      }
    }`,
  );
  const words = ['-p', folder, '-c', 'nginx.conf', '-e', 'stderr'];
  return spawn(NGINX, words, { stdio: ['ignore', 'ignore', 'inherit'] });
}
