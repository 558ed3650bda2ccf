import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';

export const CHART = join(PROJECT_ROOT, 'live/kubernetes');
const TOOLS = join(PROJECT_ROOT, '.cache/kubernetes');
const PYTHON = join(TOOLS, 'python/bin/python');
export const HELM = join(TOOLS, 'bin/helm');

/** Why the chart cannot be rendered and checked here; '' when it can. */
export const missingTools = existsSync(join(TOOLS, 'complete'))
  ? ''
  : 'Helm is not in .cache/kubernetes (.ci/install kubernetes brings it)';

export interface Container {
  name: string;
  image: string;
  args: string[];
  command?: string[];
  securityContext: Record<string, unknown>;
  env?: { name: string; value?: string }[];
  volumeMounts: { name: string; mountPath: string }[];
  resources?: { limits?: Record<string, unknown>; claims?: object[] };
}

export interface Pod {
  containers: Container[];
  initContainers?: Container[];
  securityContext: Record<string, unknown>;
  volumes: { name: string; hostPath?: object; secret?: { secretName: string } }[];
  hostPID?: boolean;
  shareProcessNamespace?: boolean;
  serviceAccountName?: string;
  terminationGracePeriodSeconds?: number;
}

export interface Manifest {
  kind: string;
  metadata: { name: string; annotations?: object };
  spec: {
    template?: { spec: Pod };
    publishNotReadyAddresses?: boolean;
    replicas?: number;
    minAvailable?: number;
    egress?: { to?: object[] }[];
    selector?: Record<string, unknown>;
  };
  data?: Record<string, string>;
}

export interface Ran {
  status: number | null;
  stdout: string;
  stderr: string;
}

export function helm(...words: string[]): Ran {
  return spawnSync(HELM, words, { encoding: 'utf8', maxBuffer: 1 << 26 });
}

/** The objects in a text of YAML documents. */
export function objectsIn(yaml: string): Manifest[] {
  const code =
    'import json, sys, yaml; print(json.dumps([o for o in yaml.safe_load_all(sys.stdin) if o]))';
  const { stdout, stderr } = spawnSync(PYTHON, ['-c', code], {
    input: yaml,
    encoding: 'utf8',
    maxBuffer: 1 << 26,
  });
  if (stdout === '') throw new Error(stderr);
  return JSON.parse(stdout);
}

/** What Kubernetes' own schemas say against objects in a file; '' for nothing. */
export function refusedBySchemas(path: string): string {
  const words = ['-m', 'kubernetes_validate', '--strict', '-k', '1.37.0', path];
  const { status, stdout, stderr } = spawnSync(PYTHON, words, { encoding: 'utf8' });
  return status === 0 ? '' : `${stdout}${stderr}`;
}
