import { type Source, sources } from '../repository/source-files.ts';
import { assertAllDescribed, page, table } from './markdown.ts';

/** What is stored and what it holds, by the source file that declares its version. */
type Formats = Readonly<Record<string, readonly [stored: string, content: string]>>;

const SECTIONS: Readonly<Record<string, Formats>> = {
  'Traces and results': {
    'traces/native/header.ts': [
      '`trace.json`',
      'header of a [trace](trace-formats.md#the-native-format)',
    ],
    'traces/native/columns-file-format.ts': ['`columns.bin`', 'binary copy of a trace'],
    'traces/formats/recorder-log-importer.ts': [
      '`~/.nbos-cells/*.jsonl`',
      'logs of [the recorder](trace-formats.md#the-recorder)',
    ],
    'live/client/exec/sent-cells-journal.ts': [
      '`~/.local/state/nbos/cells/*.json`',
      'the cells that `nbos exec` has appended to a notebook; `*.json.sent/` has those that it has just sent',
    ],
    'traces/runs/run-folder.ts': [
      '`run.json`',
      'options, seed and trace of a run and its [CSV files](columns.md); written last',
    ],
    'cli/simulate/step/stored-answers.ts': [
      '`answers.ndjson`',
      'a header line, then the answers of the program in a run of [`nbos step`](policy-api.md#the-step-protocol)',
    ],
    'experiments/matrix/plan.ts': [
      '`runs/KEY/`',
      "the folder of one run of an experiment; the version covers the way that KEY is hashed from the run's inputs",
    ],
    'experiments/store/result-store.ts': [
      '`result.json`',
      'the measures of one run of an experiment',
    ],
    'experiments/store/manifest.ts': [
      '`experiment.json`',
      'the experiment last begun in a directory',
    ],
    'experiments/report/report-index.ts': ['`report.json`', 'index of tables and figures'],
    'experiments/report/comparison-index.ts': [
      '`compare.json`',
      'index of a comparison from release 0.8.0 or earlier; read, but not written',
    ],
    'core/record/journal.ts': [
      'journal',
      "[what the dashboard shows](history.md), and the scheduler's events and decisions, as NDJSON",
    ],
    'core/state/snapshot.ts': [
      'snapshot',
      "the scheduler's full state, with which each file of its event journal begins",
    ],
  },
  Gateway: {
    'live/site/cluster-file.ts': ['`cluster.json`', 'hosts, ports and options'],
    'live/doctor/gpu/measured-costs.ts': [
      '`gpu-costs.json`',
      'times and speeds that `nbos doctor --gpu` has measured',
    ],
    'live/gateway/users/user-tokens.ts': [
      '`keys/tokens.json`',
      'hashed tokens, provider account ids, removed users',
    ],
    'live/protocol/keys/invitation-list.ts': [
      '`keys/invitations/ID`',
      'when an invitation for hosts was made and expires',
    ],
    'live/protocol/keys/keys.ts': [
      'key files in `keys/`',
      'ZeroMQ CURVE keys for the links between gateway and hosts',
    ],
    'live/protocol/keys/host-keys.ts': [
      '`ID.keys`, `gateway.keys`',
      'connection keys for a host or gateway on another machine',
    ],
    'live/gateway/state-file.ts': [
      '`gateway/*.json`',
      "the gateway's state files in general; each is JSON with a version field",
    ],
    'live/gateway/control/kernel-actions/last-known-hosts.ts': [
      '`gateway/kernel-hosts.json`',
      'the hosts of each kernel that has variables',
    ],
    'live/gateway/control/hosts/rented-machines-file.ts': [
      '`gateway/rented-hosts.json`',
      'rented machines, and whether renting has stopped',
    ],
    'live/gateway/control/hosts/drained-hosts.ts': [
      '`gateway/drained-hosts.json`',
      'hosts out of service',
    ],
    'live/gateway/control/kernel-actions/archived-kernels.ts': [
      '`gateway/stored-kernels.json`',
      'list of the kernels that have been idle for so long that their variables are kept only in the store, not on hosts',
    ],
    'live/gateway/control/delivery/admin-interventions.ts': [
      '`gateway/interventions.json`',
      "the last 1,000 actions of administrators on other users' work",
    ],
    'live/gateway/site-change-log.ts': [
      '`gateway/site-changes.json`',
      "administrators' last 1,000 changes to users, tokens, quotas and hosts",
    ],
    'live/gateway/control/quotas.ts': ['`gateway/quotas.json`', 'quotas and GPU-hours used'],
    'live/gateway/control/usage-history.ts': [
      '`gateway/usage/YEAR.json`',
      'GPU-seconds by user and day',
    ],
    'live/gateway/grants/user-secrets.ts': ['`gateway/secrets.json`', 'encrypted secrets of users'],
    'live/gateway/grants/secret-name-history.ts': [
      '`gateway/secret-names.json`',
      'names of present and former secrets',
    ],
    'live/gateway/jobs/job-record.ts': [
      '`gateway/jobs.json`',
      'commands, states and results of jobs',
    ],
    'live/gateway/contents/last-seen-versions.ts': [
      '`gateway/notebook-readers/`',
      "hashes of a notebook's cells as each client last saw them, used to merge edits when the client saves",
    ],
    'live/gateway/server/lab/preferences.ts': [
      '`gateway/lab/`',
      "users' settings and workspaces in JupyterLab",
    ],
    'live/gateway/control/delivery/stored-cells.ts': [
      '`gateway/unseen-outputs/`',
      'cell outputs that may not be saved in any notebook yet',
    ],
    'live/gateway/jobs/job-log.ts': ['`gateway/job-logs/ID/`', "a job's output, as NDJSON"],
    'live/gateway/control/kernels/deleted-kernels.ts': [
      '`gateway/removed-kernels`',
      'ids of deleted kernels',
    ],
    'live/gateway/workloads/workload-list.ts': [
      '`workload.json`',
      'the record of one trace replay',
    ],
    'live/gateway/backup.ts': ['backup', 'a header line with length and SHA-256, then JSON'],
    'live/client/login.ts': ['`login.json`', 'the server and token of `nbos login`'],
    'live/client/running-systems.ts': [
      '`PID.json`',
      "URL and administrator's token of a gateway that runs on this machine, so that `nbos` commands can connect to it",
    ],
  },
  'Hosts and store': {
    'live/agent/stored-agent-state.ts': ['`agent.json`', 'addresses of this host and its peers'],
    'live/agent/gpu-trials/stored-verdicts.ts': [
      '`parking-trials.json`',
      'whether this host can move GPU memory to RAM',
    ],
    'cli/live/serve/joined-host-arguments.ts': [
      '`joined/joined.json`',
      'id, gateway and flags of an invited host',
    ],
    'live/agent/links/gateway-voter.ts': [
      '`gateway-state.json`',
      "a copy of the gateway's state, kept by each host that helps to elect which of two gateways is active",
    ],
    'core/raft/log/entry.ts': ['Raft entry', 'entries and snapshots in the LevelDB `log/`'],
    'live/agent/raft/disk-full-overflow-file.ts': [
      '`log/overflow`',
      'Raft log entries written while the disk was full',
    ],
    'live/agent/raft/identity.ts': [
      'Raft identity',
      "which member of its kernel's Raft group a replica is",
    ],
    'live/protocol/log/entries.ts': [
      'kernel log entry',
      "one entry of a kernel's Raft log, such as a cell's submission or the changes that it made to variables",
    ],
    'live/protocol/log/undo-history-format.ts': [
      'undo history',
      'earlier states, inside the kernel state',
    ],
    'live/protocol/log/log-state.ts': [
      'kernel state',
      'the table of variables, in snapshots and the store',
    ],
    'live/agent/kernel/state/change-reports.ts': [
      'helper record',
      "[the changes that one cell made to a kernel's variables](helper-protocol.md), as reported by NotebookOS's helper code in the kernel",
    ],
    'live/protocol/keys/store-encryption.ts': [
      '`kernels/ID/tables/`',
      'encrypted kernel state in the store',
    ],
    'live/stores/redis-store.ts': [
      'Redis object',
      'manifest of one file of saved variables, which is stored in Redis in chunks',
    ],
    'live/protocol/wire/messages.ts': [
      'wire protocol',
      "network messages between the gateway and the hosts' agents",
    ],
  },
};

/** The ways in which sources declare a version: a constant, a schema or a member of a type. */
const DECLARATIONS = [
  /^(?:export )?const \w*(?:FORMAT|VERSION) = (\d+);/m,
  /^(?:export )?const \w*FORMAT\b[^=]*= \{\s*format: '[^']+',\s*version: (\d+)/m,
  /\bv: z\.literal\((\d+)\)/,
  /^ {2}v: (\d+);/m,
];

/** Throws when a source declares a version and has no description here. */
export function formatsPage(all: readonly Source[] = sources()): string {
  const versions = new Map<string, string>();
  for (const { path, text } of all) {
    const version = DECLARATIONS.map((form) => form.exec(text)?.[1]).find(Boolean);
    if (version !== undefined && !path.startsWith('test/')) versions.set(path, version);
  }
  const described = Object.values(SECTIONS).flatMap((formats) => Object.keys(formats));
  assertAllDescribed('stored-formats.ts', described, [...versions.keys()]);
  return page('Stored formats', [
    'This release writes the versions below, reads what earlier releases wrote, and refuses ' +
      'newer versions. In the tables, each version number links to the source file that defines the format.',
    ...Object.entries(SECTIONS).flatMap(([heading, formats]) => [
      `## ${heading}`,
      table(
        ['File or format', 'Version', 'Content'],
        Object.entries(formats).map(([path, [stored, content]]) => [
          stored,
          `[${versions.get(path)}](../../${path})`,
          content,
        ]),
      ),
    ]),
  ]);
}
