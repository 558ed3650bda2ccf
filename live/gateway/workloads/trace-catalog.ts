import { createWriteStream } from 'node:fs';
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { ReadableStream } from 'node:stream/web';
import { NbosError } from '../../../core/errors.ts';
import type {
  SyntheticTraceRequest,
  TraceCheck,
  TraceFile,
} from '../../protocol/api/workload-types.ts';
import type { NbosCommandRunner } from './command-runner.ts';
import type { WorkloadLimits } from './limits.ts';

const NAME = /^[A-Za-z0-9][\w. -]{0,99}$/;
/** Prefix of uploads that are not checked yet. No valid trace name begins with it. */
const PART = '.part-';

/** What `nbos trace check --json` prints. */
interface Checked extends TraceCheck {
  findings: (TraceCheck['findings'][number] & { code: string })[];
}

export interface TraceCatalogOptions {
  program: NbosCommandRunner;
  /** folder of uploaded and synthetic traces */
  own: string;
  /** folders that the operator named with --traces */
  folders: readonly string[];
  /** the cluster that traces are checked against */
  cluster: () => { hosts: number; gpusPerHost: number };
  limits: WorkloadLimits;
}

/** The traces that admins may replay. Clients refer to them by name, never by path. */
export class TraceCatalog {
  readonly #options: TraceCatalogOptions;
  #parts = 0;

  constructor(options: TraceCatalogOptions) {
    this.#options = options;
  }

  get maxBytes(): number {
    return this.#options.limits.traceBytes;
  }

  async list(): Promise<TraceFile[]> {
    const all = await this.#paths();
    return [...all].map(([name, path]) => ({ name, isOwn: this.#isOwn(path) }));
  }

  /** @throws NbosError file-not-found for a name that is not in the list */
  async pathOf(name: string): Promise<string> {
    const path = (await this.#paths()).get(name);
    if (path !== undefined) return path;
    throw new NbosError(
      'file-not-found',
      `there is no trace "${name}" here`,
      'Upload it, or put it into a folder that the gateway was given with --traces.',
    );
  }

  async check(name: string): Promise<TraceCheck> {
    return this.#checked(await this.pathOf(name));
  }

  /**
   * Stores an upload if it is a usable trace. With `columns`, as for `--columns`, it is a table of
   * jobs, and is stored in the native format.
   * @throws NbosError request-invalid for a bad name, file-exists; TooLarge
   */
  async upload(name: string, body: ReadableStream | null, columns?: string): Promise<TraceCheck> {
    const { traceBytes } = this.#options.limits;
    return this.#add(
      name,
      async (part) => {
        let bytes = 0;
        const counted = async function* (source: AsyncIterable<Uint8Array>) {
          for await (const chunk of source) {
            bytes += chunk.length;
            if (bytes > traceBytes) throw new UploadTooLargeError();
            yield chunk;
          }
        };
        const source = body === null ? Readable.from([]) : Readable.fromWeb(body);
        await pipeline(source, counted, createWriteStream(part, { flags: 'wx', mode: 0o600 }));
      },
      columns,
    );
  }

  /** Generates a synthetic trace modelled on published ones. */
  synthesize(name: string, trace: SyntheticTraceRequest): Promise<TraceCheck> {
    const { sessions, hours, pauses, profile } = trace;
    const { program, limits } = this.#options;
    const wanted = ['--sessions', sessions, '--hours', hours, '--gap-factor', pauses].map(String);
    if (profile !== undefined) wanted.push('--profile', profile);
    return this.#add(name, async (part) => {
      const words = ['trace', 'synthesize', ...wanted, '--out', part, '--json'];
      await program.output(words, limits.traceCheckMs);
    });
  }

  async #add(
    name: string,
    make: (part: string) => Promise<void>,
    columns?: string,
  ): Promise<TraceCheck> {
    const { own, program, limits } = this.#options;
    if (!NAME.test(name))
      throw new NbosError(
        'request-invalid',
        'a trace cannot have this name',
        'Use letters, digits, dots, dashes and spaces, up to 100.',
      );
    const known = (await this.#paths()).get(name);
    if (known !== undefined && !this.#isOwn(known))
      throw new NbosError('file-exists', `there is a trace "${name}"`, 'Give it another name.');
    await mkdir(own, { recursive: true, mode: 0o700 });
    // Keep the name at the end, because some formats are detected by their extension.
    const part = join(own, `${PART}${process.pid}-${++this.#parts}-${name}`);
    const native = `${part}.native`;
    const flags = columns === undefined ? [] : [`--columns=${columns}`];
    try {
      await make(part);
      const check = await this.#checked(part, flags);
      if (!check.usable) return check;
      if (columns !== undefined)
        await program.output(
          ['trace', 'import', part, ...flags, '--out', native],
          limits.traceCheckMs,
        );
      await rm(join(own, name), { recursive: true, force: true });
      await rename(columns === undefined ? part : native, join(own, name));
      await this.#forgetOldest();
      return check;
    } finally {
      for (const each of [part, native]) await rm(each, { recursive: true, force: true });
    }
  }

  async #checked(path: string, flags: readonly string[] = []): Promise<TraceCheck> {
    const { program, cluster, limits } = this.#options;
    const { hosts, gpusPerHost } = cluster();
    const against = ['--hosts', hosts, '--gpus-per-host', gpusPerHost].map(String);
    // Oversized cells and missing GPU types do not make a trace unusable: the admin chooses
    // `oversize` when starting a workload, and replays ask for no GPU type.
    const words = ['trace', 'check', path, '--json', '--oversize', 'clip', ...against, ...flags];
    const said = JSON.parse(await program.output(words, limits.traceCheckMs)) as Checked;
    const { sessions, cells, hours } = said;
    const findings = said.findings.filter(({ code }) => code !== 'gpu-type-missing');
    const usable = findings.every(({ severity }) => severity !== 'error');
    // Do not reveal the gateway's paths.
    const told = findings.map(({ severity, message, hint, count, first }) => {
      const bare = (text: string): string => text.replaceAll(path, 'the file');
      return {
        severity,
        message: bare(message),
        ...(hint && { hint: bare(hint) }),
        count,
        first: bare(first),
      };
    });
    return { usable, sessions, cells, hours, findings: told };
  }

  #isOwn(path: string): boolean {
    return path.startsWith(join(this.#options.own, '/'));
  }

  /** Paths by trace name. If a name occurs twice, the first wins. */
  async #paths(): Promise<Map<string, string>> {
    const { own, folders } = this.#options;
    const paths = new Map<string, string>();
    for (const folder of [...folders, own])
      for (const name of (await readdir(folder).catch(() => [])).sort())
        if (NAME.test(name) && !name.endsWith('.md') && !paths.has(name))
          paths.set(name, join(folder, name));
    return paths;
  }

  async #forgetOldest(): Promise<void> {
    const { own, limits } = this.#options;
    const names = (await readdir(own)).filter((name) => NAME.test(name));
    const dated = await Promise.all(
      names.map(async (name) => ({ name, at: (await stat(join(own, name))).mtimeMs })),
    );
    const oldest = dated.sort((a, b) => b.at - a.at).slice(limits.tracesKept);
    for (const { name } of oldest) await rm(join(own, name), { recursive: true, force: true });
  }
}

/** An upload that is longer than allowed. */
export class UploadTooLargeError extends Error {}
