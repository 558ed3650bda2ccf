import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingModule } from '../../system/e2e/parts.ts';

/** The files by which monitoring runs beside `nbos up` and beside a Swarm. */
const test = suite('services');
const FOLDER = join(PROJECT_ROOT, 'live/monitoring');

interface Service {
  image: string;
  command?: string[];
  environment?: Record<string, string>;
  volumes: string[];
  secrets?: string[];
  configs?: { source: string; target: string }[];
}

interface File {
  services: Record<string, Service>;
  volumes: Record<string, unknown>;
  configs: Record<string, { file?: string; content?: string }>;
  secrets: Record<string, { environment?: string; external?: boolean }>;
}

const READ = 'import json, sys, yaml; print(json.dumps(yaml.safe_load(open(sys.argv[1]))))';

function read(name: string): { file: () => File } {
  const words = ['-c', READ, join(FOLDER, name)];
  const { stdout } = spawnSync('python3', words, { encoding: 'utf8' });
  return { file: () => JSON.parse(stdout) };
}

const [compose, stack] = [read('compose.yml'), read('stack.yml')];
const missing = missingModule('yaml', 'pyyaml');

testWithPart(
  test,
  missing,
  'every volume, config and secret that a monitoring service uses exists',
  () => {
    for (const { services, volumes, configs, secrets } of [compose.file(), stack.file()])
      for (const [name, service] of Object.entries(services)) {
        for (const volume of service.volumes) {
          const [from] = volume.split(':') as [string];
          if (from.startsWith('./')) assert.ok(existsSync(join(FOLDER, from)), volume);
          else assert.ok(from in volumes || /^[/$]/.test(from), volume);
        }
        for (const { source } of service.configs ?? []) {
          const { file, content } = configs[source]!;
          assert.ok(content ?? existsSync(join(FOLDER, file!)), source);
        }
        for (const secret of service.secrets ?? [])
          assert.ok(secret in secrets, `${name}: ${secret}`);
      }
  },
);

testWithPart(
  test,
  missing,
  'images are pinned, data kept, and secrets are not in the files',
  () => {
    for (const { services, secrets } of [compose.file(), stack.file()]) {
      for (const [name, { image, volumes, environment = {} }] of Object.entries(services)) {
        assert.match(image, /:v?\d+\.\d+\.\d+$/);
        assert.ok(
          volumes.some((volume) => volume.startsWith(`${name}:`)),
          `${name} keeps its data`,
        );
        for (const [key, value] of Object.entries(environment))
          if (/PASSWORD|TOKEN/.test(key)) assert.match(value, /^\/run\/secrets\//);
      }
      for (const secret of Object.values(secrets)) assert.ok(secret.environment ?? secret.external);
    }
  },
);

testWithPart(
  test,
  missing,
  'the Swarm stack has the same images as the Compose file, and all dashboards',
  () => {
    const images = ({ services }: File) =>
      Object.entries(services).map(([name, { image }]) => `${name} ${image}`);
    assert.equal(images(stack.file()), images(compose.file()));
    const shown = stack.file().services['grafana']!.configs!.map(({ target }) => target);
    for (const name of readdirSync(join(FOLDER, 'dashboards')))
      assert.ok(shown.includes(`/var/lib/dashboards/${name}`), name);
  },
);

test.run();
