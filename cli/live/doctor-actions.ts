import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { STANDARD_DOCKER } from '../../live/agent/container/docker-settings.ts';
import { type Engine, engineAt } from '../../live/agent/container/engine.ts';
import { findSystem, plainUrl, runningSystems } from '../../live/client/running.ts';
import { containerDeath, deathsOf } from '../../live/doctor/dead-kernels.ts';
import { examine } from '../../live/doctor/doctor.ts';
import type { Finding } from '../../live/doctor/finding.ts';
import { findingText, verdictText } from '../../live/doctor/findings-text.ts';
import type { Subject } from '../../live/doctor/subject.ts';
import { type Arguments, isSet, numberOf, printResult, textOf } from '../arguments.ts';
import { describedDocker } from './options/docker-options.ts';
import { describedGrants } from './options/grant-options.ts';
import { dataFolder, servedFolder } from './serve/cluster-file.ts';
import { storedArguments } from './site/joined.ts';
import { readSite } from './site/site-file.ts';
import { hostArguments } from './site/site-flags.ts';

/** `nbos doctor`: looks at this host, or at what died; 1 is the exit code of a problem. */
export async function examineHost(typed: Arguments): Promise<void> {
  const given = hostArguments(storedArguments(typed) ?? typed);
  const tell = (finding: Finding): void => {
    if (!isSet(given, 'json')) printResult(given, findingText(finding), undefined);
  };
  const findings = await lookedAt(given, tell);
  printResult(given, verdictText(findings), findings);
  if (findings.some(({ level }) => level === 'problem')) process.exitCode = 1;
}

async function lookedAt(given: Arguments, tell: (finding: Finding) => void): Promise<Finding[]> {
  const [kernel, container] = [textOf(given, 'kernel'), textOf(given, 'container')];
  if (kernel === undefined && container === undefined) return examine(described(given), tell);
  const findings: Finding[] = [];
  if (kernel !== undefined)
    findings.push(...(await deathsOf(servedFolder(textOf(given, 'data')), kernel)));
  if (container !== undefined)
    findings.push(...(await containerDeath(engineOf(given, STANDARD_DOCKER.engine), container)));
  findings.forEach(tell);
  return findings;
}

function engineOf(given: Arguments, standard: string): Engine {
  return engineAt(textOf(given, 'docker') ?? standard, process.env);
}

/** What of the site's gateway can be checked from here: its files, and with a token its hosts. */
function ofGateway(given: Arguments): Pick<Subject, 'certificate'> & { url?: string | undefined } {
  const file = textOf(given, 'config');
  const { url, tlsCert, tlsKey, behindProxy } = (file && readSite(file).settings.gateway) || {};
  const isHere = url !== undefined && runningSystems().some((each) => each.url === plainUrl(url));
  const name = url === undefined || behindProxy ? '' : new URL(url).hostname;
  const hasFiles = tlsCert !== undefined && tlsKey !== undefined && existsSync(tlsCert);
  return {
    url: isHere || process.env['NBOS_TOKEN'] ? url : undefined,
    certificate: hasFiles ? { cert: tlsCert, key: tlsKey, name } : undefined,
  };
}

/** @throws NbosError usage, config-bad-value */
function described(given: Arguments): Subject {
  const docker = describedDocker(given, undefined);
  const { certificate, url } = ofGateway(given);
  const gateway = textOf(given, 'gateway') ?? url;
  const port = numberOf(given, 'port');
  const store = textOf(given, 'store') ?? '';
  if (docker !== undefined && textOf(given, 'python') !== undefined)
    throw new NbosError('usage', '--python is of no use with --docker: the image has its own');
  return {
    engine: docker && engineAt(docker.engine, process.env),
    docker,
    workspace: resolve(textOf(given, 'workspace') ?? process.cwd()),
    data: dataFolder(textOf(given, 'data')),
    store: store === 'none' ? '' : store,
    join: textOf(given, 'join') ?? '',
    keys: textOf(given, 'keys') ?? '',
    gateway:
      gateway === undefined
        ? undefined
        : findSystem({ ...process.env, NBOS_URL: plainUrl(gateway, '--gateway') }),
    ports: port === undefined ? [] : [port],
    python: textOf(given, 'python') ?? '',
    env: process.env,
    certificate,
    grants: describedGrants(given),
    triesGpus: isSet(given, 'gpu'),
  };
}
