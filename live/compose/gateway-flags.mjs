// Prints the flags that start-gateway adds to the gateway's command.
import { readFileSync } from 'node:fs';
import { listeningOf } from './listening.mjs';

try {
  const { gateway = {} } = JSON.parse(readFileSync('/config/site.json', 'utf8'));
  if (gateway.tlsCert === undefined && !listeningOf(gateway, '/data/nbos').hasTls)
    console.log('--tls-cert=none');
} catch {
  // Ignore the error: the gateway reads the same files, and reports what is wrong with them.
}
