import { execFile } from 'node:child_process';
import { availableParallelism, release, totalmem } from 'node:os';
import { DEFAULT_NVIDIA_QUERY_OPTIONS } from '../../agent/index.ts';
import type { DoctorFinding } from '../finding.ts';
import type { GpuTrialEvidence, TrialTranscriptEntry } from './trial-transcript.ts';

const QUERY_MS = 10_000;
/** Separate queries, because a driver refuses a whole query for one field that it lacks. */
const QUERIES = [
  '--query-gpu=index,uuid,name,driver_version,memory.total,memory.used',
  '--query-gpu=persistence_mode,mig.mode.current',
  '--query-gpu=compute_mode,compute_cap',
  '--query-compute-apps=pid,gpu_uuid,used_gpu_memory',
];
/** The texts of other checks name the site's users, hosts and stores, so they are left out. */
const QUOTED_CHECKS = /^(node|python|engine|cgroups|image|gpus|gpu trials|gpu features)$/;
const FREE_TEXT = ['found', 'output', 'log'];

/** The content of the report file. */
export async function reportText(
  { secrets, log, ...evidence }: GpuTrialEvidence,
  findings: readonly DoctorFinding[],
): Promise<string> {
  const report = {
    v: 1,
    machine: {
      node: process.version,
      linux: release(),
      arch: process.arch,
      cpus: availableParallelism(),
      memoryMb: Math.round(totalmem() / 2 ** 20),
    },
    driver: await Promise.all(QUERIES.map(askDriver)),
    checks: findings.map(({ check, level, found }) => ({
      check,
      level,
      ...(QUOTED_CHECKS.test(check) && { found }),
    })),
    ...evidence,
    log: log.join('\n'),
  };
  const redact = createRedactor(secrets);
  return `${JSON.stringify(report, (key, value) => (FREE_TEXT.includes(key) ? redact(value) : value), 2)}\n`;
}

/** Returns a function that removes the secrets, URLs, addresses, directories and GPU UUIDs. */
export function createRedactor(secrets: readonly string[]): (text: string) => string {
  const words = secrets
    .filter(Boolean)
    .sort((a, b) => b.length - a.length)
    .map((word) => RegExp.escape(word));
  const named = new RegExp(`(?<![a-zA-Z0-9])(${words.join('|') || '(?!)'})(?![a-zA-Z0-9])`, 'g');
  const uuids = new Map<string, string>();
  return (text) =>
    text
      .replaceAll(/\b\w+:\/\/[^\s"']+/g, '<url>')
      .replaceAll(
        /(?<![\w/])\/(?!dev\/|proc\/)[^\s"':,()]+/g,
        (path) => `<path>${/\/[\w.-]+\.(py|so|cc|cpp)[.\d]*$/.exec(path)?.[0] ?? ''}`,
      )
      .replaceAll(/\b\d{1,3}(\.\d{1,3}){3}\b|\b[\da-f]{4}(:[\da-f]{0,4}){2,7}\b/g, '<address>')
      .replaceAll(/GPU-[\da-f-]{36,}/g, (uuid) => {
        if (!uuids.has(uuid)) uuids.set(uuid, `<GPU ${uuids.size}>`);
        return uuids.get(uuid)!;
      })
      .replaceAll(named, '<name>')
      .replaceAll(/<name>(\.[\w-]+)+/g, '<name>');
}

function askDriver(query: string): Promise<TrialTranscriptEntry> {
  const [words, startedAt] = [[query, '--format=csv,noheader,nounits'], performance.now()];
  const options = { timeout: QUERY_MS, killSignal: 'SIGKILL' } as const;
  return new Promise((resolve) =>
    execFile(DEFAULT_NVIDIA_QUERY_OPTIONS.program, words, options, (error, stdout, stderr) =>
      resolve({
        input: `nvidia-smi ${words.join(' ')}`,
        status: error?.code ?? error?.signal ?? 0,
        output: stdout + stderr,
        ms: Math.round(performance.now() - startedAt),
      }),
    ),
  );
}
