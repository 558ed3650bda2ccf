import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { MAX_STOP_MS } from '../../../live/protocol/shutdown-timeouts.ts';
import { hostIdOfKubernetesNode } from '../../../live/site/host-id.ts';
import {
  AGENT_SETTINGS,
  DOCKER_SETTING_DEFINITIONS,
  GATEWAY_SETTINGS,
  MULTI_HOST_SETTINGS,
  type SettingTable,
  SHARED_SETTINGS,
  siteFileKeyOf,
} from '../../../live/site/settings.ts';
import { works } from '../../cli/live/run-nbos.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import {
  CHART,
  type Container,
  helm,
  type Manifest,
  missingTools,
  objectsIn,
  type Pod,
  refusedBySchemas,
} from './chart.ts';

/** The chart, rendered with values as operators give them, against Kubernetes' own schemas. */
const test = suite('chart');

const DRA = ['name=a', 'gpus=4', 'deviceClass=gpu.nvidia.com'].map((is) => `agents.pools[0].${is}`);
const VALUES: Record<string, readonly string[]> = {
  'as it is': [],
  'without privileges': ['kernels=processes', 'agents.pools[0].gpus=2', 'agents.pools[0].name=a'],
  'without GPUs': ['agents.pools[0].gpus=0', 'agents.pools[0].name=cpu', 'agents.storage.path='],
  'with everything of ours': [
    ...['secrets.keys=our-keys', 'secrets.store=our-store', 'store=s3://ours/nbos'],
    'secrets.openid=our-login',
    ...['workspace.existingClaim=our-files', 'priority.className=our-class'],
    ...['ingress.enabled=true', 'ingress.className=traefik', 'monitoring.enabled=true'],
    ...['image.pullSecrets[0]=our-registry', 'agents.runtimeClassName=nvidia'],
    ...[...DRA, 'agents.cdiAnnotation=true', 'agents.pools[0].nodes=5'],
    ...['serviceAccount.annotations.role=ours', 'networkPolicy.egress[0].ports[0].port=988'],
    'gateway.args[0]=--set=hibernateAfterMin=10',
    ...['site.datasets.scans.path=/mnt/sets/scans', 'site.environments.torch.image=ours/torch:2'],
    ...['gateway', 'agents'].flatMap((part) => [
      `${part}.extraVolumes[0].name=sets,${part}.extraVolumes[0].persistentVolumeClaim.claimName=s`,
      `${part}.extraVolumeMounts[0].name=sets,${part}.extraVolumeMounts[0].mountPath=/mnt/sets`,
    ]),
  ],
  'with a second gateway': ['gateway.voters={n1,n2,ip-10-0-0-1.eu-central-1.compute.internal}'],
};
/** Kinds of others, whose schemas are not Kubernetes'. */
const FOREIGN = /^apiVersion: monitoring\.coreos\.com\//m;

function rendered(values: readonly string[]): string {
  const sets = values.flatMap((value) => ['--set', value]);
  const { status, stdout, stderr } = helm('template', 'nbos', CHART, ...sets);
  assert.is(status, 0, stderr);
  return stdout;
}

const podsOf = (objects: Manifest[]): Pod[] =>
  objects.flatMap(({ spec }) => (spec?.template === undefined ? [] : [spec.template.spec]));
const containersOf = (pods: Pod[]): Container[] =>
  pods.flatMap(({ containers, initContainers = [] }) => [...containers, ...initContainers]);

for (const [name, values] of Object.entries(VALUES))
  testWithPart(test, missingTools, `${name}: Kubernetes knows every field`, async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-chart-'));
    try {
      const text = rendered(values);
      const own = text.split(/^---$/m).filter((part) => !FOREIGN.test(part));
      const file = join(folder, 'objects.yaml');
      writeFileSync(file, own.join('---\n'));
      assert.is(refusedBySchemas(file), '');
      for (const { image, args } of containersOf(podsOf(objectsIn(text)))) {
        if (!/nbos:|processes:/.test(image)) continue;
        const help = await works([args[0]!, '--help'], process.env);
        for (const word of args.slice(1))
          assert.match(help, new RegExp(`^\\s+${word.split('=')[0]}\\s`, 'm'), word);
      }
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

testWithPart(test, missingTools, 'engine and agent have privileges, and values take them', () => {
  const privileged = (values: readonly string[]): string[] =>
    containersOf(podsOf(objectsIn(rendered(values))))
      .filter(({ securityContext }) => securityContext['allowPrivilegeEscalation'] !== false)
      .map(({ name }) => name);
  assert.equal(privileged([]), ['agent', 'engine']);
  assert.equal(privileged(['agents.enforceLeases=false']), ['engine']);
  assert.equal(privileged(VALUES['without GPUs']!), ['engine']);
  assert.equal(privileged(['kernels=processes']), []);
  const pods = podsOf(objectsIn(rendered(['kernels=processes'])));
  for (const { securityContext, volumes } of pods) {
    assert.is(securityContext['runAsNonRoot'], true);
    assert.ok(volumes.every(({ hostPath }) => hostPath === undefined));
  }
});

testWithPart(
  test,
  missingTools,
  'agent and engine share a claim, and see processes of GPUs',
  () => {
    const agentsOf = (values: readonly string[]): Pod =>
      podsOf(objectsIn(rendered(values)).filter(({ kind }) => kind === 'DaemonSet'))[0]!;
    const claiming = agentsOf(DRA);
    const asked = containersOf([claiming]).map(({ resources }) => [
      resources?.claims,
      resources?.limits,
    ]);
    const claims = [{ name: 'gpus' }];
    assert.equal(asked, [
      [claims, {}],
      [claims, {}],
    ]);
    assert.is(claiming.hostPID, true);
    const mounted = claiming.containers[0]!.volumeMounts.map(({ mountPath }) => mountPath);
    assert.ok(mounted.includes('/sys/fs/cgroup') && mounted.includes('/sys/fs/bpf'));
    const [plain, withoutGpus] = [
      agentsOf(['kernels=processes']),
      agentsOf(VALUES['without GPUs']!),
    ];
    assert.equal([plain.hostPID, withoutGpus.hostPID], [undefined, undefined]);
    assert.is(withoutGpus.shareProcessNamespace, true);
    assert.ok(plain.containers[0]!.volumeMounts.some(({ mountPath }) => mountPath === '/dev/shm'));
  },
);

testWithPart(test, missingTools, 'secrets are those that were named, and none is made then', () => {
  const secretsOf = (objects: Manifest[]) =>
    podsOf(objects).flatMap(({ volumes }) =>
      volumes.flatMap(({ secret }) => secret?.secretName ?? []),
    );
  const made = objectsIn(rendered([]));
  assert.equal([...new Set(secretsOf(made))], ['nbos-keys']);
  assert.ok(made.some(({ kind }) => kind === 'Job'));
  const ours = objectsIn(rendered(VALUES['with everything of ours']!));
  assert.equal([...new Set(secretsOf(ours))], ['our-keys', 'our-registry', 'our-login']);
  assert.not.ok(ours.some(({ kind }) => kind === 'Job' || kind === 'Secret'));
});

testWithPart(
  test,
  missingTools,
  'voters start a second gateway that agents and clients find',
  () => {
    const objects = objectsIn(rendered(VALUES['with a second gateway']!));
    const named = (kind: string, name: string) =>
      objects.find((each) => each.kind === kind && each.metadata.name === name)!;
    const gateways = named('StatefulSet', 'nbos-gateway');
    assert.is(gateways.spec.replicas, 2);
    const last = hostIdOfKubernetesNode('ip-10-0-0-1.eu-central-1.compute.internal');
    const words = (object: Manifest) => object.spec.template!.spec.containers[0]!.args;
    assert.ok(words(gateways).includes(`--voters=n1,n2,${last}`), words(gateways).join(' '));
    const join = [0, 1].map((at) => `tcp://nbos-gateway-${at}.nbos-links:7400`);
    assert.ok(words(named('DaemonSet', 'nbos-agents-gpu')).includes(`--join=${join}`));
    // Clients go to the pod that says by its label that it leads, which its account may do.
    assert.is(named('Service', 'nbos').spec.selector?.['nbos-leads'], 'yes');
    const [rule] = (named('Role', 'nbos-gateway') as unknown as { rules: object[] }).rules;
    const resourceNames = ['nbos-gateway-0', 'nbos-gateway-1'];
    assert.equal(rule, { apiGroups: [''], resources: ['pods'], resourceNames, verbs: ['patch'] });
  },
);

testWithPart(test, missingTools, 'agents can be drained, find pods and names, and log in', () => {
  const objects = objectsIn(rendered(VALUES['with everything of ours']!));
  const named = (kind: string, name: string) =>
    objects.find((each) => each.kind === kind && each.metadata.name === name)!;
  const agents = named('Deployment', 'nbos-agents-a');
  assert.equal(
    [agents.spec.replicas, named('PodDisruptionBudget', 'nbos-agents').spec.minAvailable],
    [5, 4],
  );
  const { serviceAccountName, containers } = agents.spec.template!.spec;
  assert.equal(named('ServiceAccount', serviceAccountName!).metadata.annotations, { role: 'ours' });
  const { env, volumeMounts } = containers[0]!;
  const login = env!.find(({ name }) => name === 'DOCKER_CONFIG')?.value;
  assert.is(volumeMounts.find(({ name }) => name === 'registry')?.mountPath, login!);
  const [blocks, names, ours] = named('NetworkPolicy', 'nbos-agents').spec.egress!;
  assert.equal(blocks!.to!.at(-1), { namespaceSelector: {} });
  assert.equal(names, { ports: ['UDP', 'TCP'].map((protocol) => ({ port: 53, protocol })) });
  assert.equal(ours, { ports: [{ port: 988 }] });
});

testWithPart(test, missingTools, 'after its handover, an agent has time to save and stop', () => {
  for (const seconds of [15, 180, 3_600]) {
    const { stdout } = helm(
      'template',
      'nbos',
      CHART,
      '--set',
      `agents.gracePeriodSeconds=${seconds}`,
    );
    const pod = podsOf(objectsIn(stdout)).find(
      ({ containers }) => containers[0]!.name === 'agent',
    )!;
    const handOverMs = (seconds - 15) * 1000;
    assert.ok(pod.containers[0]!.args.includes(`--set=handOverMs=${handOverMs}`));
    assert.is(pod.terminationGracePeriodSeconds! * 1000, handOverMs + MAX_STOP_MS);
  }
});

testWithPart(test, missingTools, 'the site file and extra volumes reach their containers', () => {
  const objects = objectsIn(rendered(VALUES['with everything of ours']!));
  const { data } = objects.find(({ metadata }) => metadata.name === 'nbos-site')!;
  assert.is(JSON.parse(data!['site.json']!).datasets.scans.path, '/mnt/sets/scans');
  const containers = containersOf(podsOf(objects));
  assert.equal(containers.map(({ name }) => name).sort(), ['agent', 'engine', 'gateway']);
  for (const { name, args, volumeMounts } of containers) {
    const pathOf = (volume: string) => volumeMounts.find((each) => each.name === volume)?.mountPath;
    assert.is(pathOf('sets'), '/mnt/sets', name);
    assert.is(args.includes(`--config=${pathOf('site')}/site.json`), name !== 'engine', name);
  }
  const own = rendered(['gateway.args[0]=--config=/a', 'agents.args[0]=--config=/a']);
  assert.not.match(own, '--config=/etc');
});

testWithPart(test, missingTools, 'the default budget lets one of two nodes be drained', () => {
  const pool = ['name=a', 'gpus=1', 'nodes=2'].map((is) => `agents.pools[0].${is}`);
  const budget = objectsIn(rendered(pool)).find(({ kind }) => kind === 'PodDisruptionBudget');
  assert.is(budget!.spec.minAvailable, 1);
});

testWithPart(test, missingTools, 'alerts and dashboards come with the monitoring', () => {
  const objects = objectsIn(rendered(['monitoring.enabled=true']));
  const ofKind = (kind: string) =>
    objects.find((each) => each.kind === kind && each.metadata.name !== 'nbos-site');
  const rules = ofKind('PrometheusRule') as unknown as { spec: { groups: { rules: object[] }[] } };
  assert.ok(rules.spec.groups[0]!.rules.length > 5);
  const down = 'absent(up{job="nbos", namespace="default", service="nbos"} == 1)';
  assert.is((rules.spec.groups[0]!.rules[0] as { expr: string }).expr, down);
  const boards = Object.values(ofKind('ConfigMap')!.data!).map((text) => JSON.parse(text).uid);
  assert.equal(boards.sort(), ['nbos-cluster', 'nbos-health']);
});

testWithPart(
  test,
  missingTools,
  'a value of the wrong type or name is refused with its place',
  () => {
    const wrong: [value: string, place: RegExp][] = [
      ['agents.gracePeriodSeconds=soon', /\/agents\/gracePeriodSeconds.* want integer/],
      ['agents.pools[0].gpus=-1', /\/agents\/pools\/0/],
      ['gateway.host=3', /\/gateway.*additional propert.*'host'/i],
      ['kernels=magic', /\/kernels/],
      ['gateway.voters={n1,n2}', /\/gateway\/voters.*want 3/s],
    ];
    for (const [value, place] of wrong) {
      const { status, stderr } = helm('template', 'nbos', CHART, '--set', value);
      assert.is.not(status, 0, value);
      assert.match(stderr, place);
    }
  },
);

testWithPart(test, missingTools, 'the job of experiments is valid, and runs the same image', () => {
  const file = join(PROJECT_ROOT, 'experiments/run/kubernetes-indexed-job.yaml');
  assert.is(refusedBySchemas(file), '');
});

testWithPart(test, missingTools, 'no flag of a pod overrules a setting of `site`', () => {
  const sections = [
    ['', SHARED_SETTINGS],
    ['docker.', DOCKER_SETTING_DEFINITIONS],
    ['gateway.', { ...GATEWAY_SETTINGS, ...MULTI_HOST_SETTINGS }],
    ['agents.', AGENT_SETTINGS],
  ] as const;
  const taken = new Set<string>();
  for (const values of [
    [],
    ['kernels=processes', 'gateway.voters={a,b,c}', 'secrets.openid=o', 'store=redis://r'],
  ])
    for (const { name, args } of containersOf(podsOf(objectsIn(rendered(values)))))
      for (const word of name === 'engine' ? [] : args) {
        const [flag = '', option] = word.slice(2).split('=');
        const members = sections.flatMap(([section, table]: readonly [string, SettingTable]) => {
          const member = table[flag] && siteFileKeyOf(flag, table[flag]);
          return member && section !== (name === 'agent' ? 'gateway.' : 'agents.')
            ? [section + member]
            : [];
        });
        for (const path of flag === 'set' ? [option!] : members) {
          const { stdout, stderr } = helm(
            'template',
            'n',
            CHART,
            '--set',
            [...values, `site.${path}=1234567`].join(),
          );
          if (stderr.includes(`site.${path} cannot take effect`)) continue;
          assert.match(stdout, word.replace(/[^=]*$/, '1234567'), path + stderr);
          assert.not.match(stdout, word);
          taken.add(path);
        }
      }
  assert.equal([...taken].sort(), [
    'gateway.jupyterhub',
    'gateway.openid',
    'gateway.url',
    'keepAliveMs',
    'store',
  ]);
  assert.match(rendered(['site.docker.network=bridge']), '[--icc=false');
});

test.run();
