// Runs one cell, in a new kernel unless one is named, and prints the kernel's id and the output.
import { AdminClient } from '../../../live/client/admin-client.ts';
import { findGatewayAddress } from '../../../live/client/running-systems.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';

const [code, known] = process.argv.slice(2);
const { url, token } = findGatewayAddress();
const start = { method: 'POST', body: { env: { KERNEL_GPUS: '0' } }, timeoutMs: 120_000 };
const id =
  known ?? (await new AdminClient({ url, token }).json<{ id: string }>('/api/kernels', start)).id;
const client = await NotebookClient.open(url, token, id, {});
process.stdout.write(`${id} ${(await client.run(code!)).text}`);
client.close(true);
process.exit(0);
