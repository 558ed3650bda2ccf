import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { missingMoto, startMoto } from '../../live/stores/servers.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';

const SCRIPT = join(PROJECT_ROOT, 'live/cloud/ec2.sh');
const MOUNTS = '#!/bin/bash\nmount files.example.org:/ /home\n';
/** Splits user data as cloud-init does. */
const READ_PARTS = `import base64, email, json, sys
parts = email.message_from_bytes(base64.b64decode(sys.argv[1])).get_payload()
print(json.dumps([part.get_payload(decode=True).decode() for part in parts]))`;
const missingAws =
  spawnSync('sh', ['-c', 'command -v aws']).status === 0
    ? ''
    : 'there is no aws (apt install awscli)';

testWithPart(
  test,
  missingAws || missingMoto,
  'the EC2 example rents one instance, and ends only that',
  async () => {
    const moto = await startMoto();
    const endpoint = `--endpoint-url=http://127.0.0.1:${moto.port}`;
    const env = {
      PATH: process.env['PATH'],
      AWS_ACCESS_KEY_ID: 'dummy',
      AWS_SECRET_ACCESS_KEY: 'dummy',
      AWS_DEFAULT_REGION: 'us-east-1',
      AWS_CONFIG_FILE: '/dev/null',
      AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
      AWS_EC2_METADATA_DISABLED: 'true',
      AWS_MAX_ATTEMPTS: '1',
      NBOS_PROVISION_AWS_OPTIONS: endpoint,
      NBOS_PROVISION_SITE: 'lab',
      NBOS_PROVISION_TEMPLATE: 'gpu',
      NBOS_HOST_TYPE: 'g5.xlarge',
      NBOS_INVITATION: 'once',
    };
    const run = async (file: string, words: string[], more = {}): Promise<string> =>
      (await promisify(execFile)(file, words, { env: { ...env, ...more } })).stdout.trim();
    const ec2 = (words: string) =>
      run('aws', [endpoint, '--cli-read-timeout=0', '--output=text', 'ec2', ...words.split(' ')]);
    try {
      await ec2(
        `create-launch-template --launch-template-name gpu --launch-template-data ${JSON.stringify({ ImageId: 'ami-12c6146b', UserData: btoa(MOUNTS) })}`,
      );
      const id = await run(SCRIPT, ['up', 'h2']);
      assert.is(await run(SCRIPT, ['up', 'h2']), `h2 exists already: ${id}`);
      const data = await ec2(
        `describe-instance-attribute --instance-id ${id} --attribute userData --query UserData.Value`,
      );
      assert.equal(JSON.parse(await run('python3', ['-c', READ_PARTS, data])), [
        MOUNTS,
        '#!/bin/bash\nNBOS_INVITATION=once nbos install --join h2',
      ]);
      assert.is(await run(SCRIPT, ['down', 'h2'], { NBOS_PROVISION_SITE: 'other' }), '');
      assert.is(await run(SCRIPT, ['down', 'h3']), '');
      assert.is(await run(SCRIPT, ['down', 'h2']), id);
      assert.is(
        await ec2(
          'describe-instances --query Reservations[].Instances[].[InstanceType,State.Name]',
        ),
        'g5.xlarge\tterminated',
      );
    } finally {
      await moto.stop();
    }
    assert.is(await run(SCRIPT, ['down', 'h2']).catch(() => 'fails'), 'fails', 'without an answer');
  },
);

test.run();
