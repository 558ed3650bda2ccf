import { Gauge } from 'prom-client';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { served } from './http-server.ts';

test('metrics that name users are for administrators only', async () => {
  const http = await served();
  const registers = [http.registry];
  const labelNames = ['user'];
  new Gauge({ name: 'nbos_user_kernels', help: 'Kernels', labelNames, registers }).set(
    { user: 'ann' },
    2,
  );
  new Gauge({ name: 'nbos_kernels', help: 'Kernels', registers }).set(2);
  const { token } = await http.users.add('eve', false);
  const all = await (await http.ask('/metrics')).text();
  const headers = { authorization: `token ${token}` };
  const seen = await (await http.ask('/metrics', { headers })).text();
  await http.stop();
  assert.match(all, /^nbos_user_kernels\{user="ann"\} 2$/m);
  assert.match(seen, /^nbos_kernels 2$/m);
  assert.not.match(seen, /user_kernels|ann/);
});

test.run();
