import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { notebookStateText } from '../../core/status/state-labels.ts';
import type {
  HostStatus,
  KernelStatus,
  SystemStatus,
} from '../../live/protocol/api/admin-types.ts';
import { EMPTY_GPU_USAGE } from '../../live/protocol/api/gpu-usage.ts';
import { savingStatus } from '../../live/protocol/api/saving-status.ts';
import type { PinKind } from '../../live/protocol/log/reasons-to-keep-process.ts';
import { activityLinesOf } from '../../web/activity-log.ts';
import { cellViewDelayMs, cellWaitAndOutcomeText, savedSizeText } from '../../web/display-text.ts';
import {
  type HostRow,
  type HostRowState,
  healthProblemsOf,
  hostRows,
  notebookRows,
} from '../../web/host-and-notebook-rows.ts';
import type {
  ActivityEvent,
  CellView,
  DashboardHost,
  DashboardNotebook,
  DashboardView,
} from '../../web/model/view-types.ts';
import { filterAndSortRows, sortBy } from '../../web/notebook-sorting.ts';
import { kernelStatus } from '../live/client/fake-gateway.ts';

function allocated(id: string, more: Partial<DashboardHost> = {}): DashboardHost {
  const usual = { state: 'up' as const, isSuspect: false, gpuType: '', replicas: [] };
  return { id, ...usual, ...more };
}

function told(id: string, more: Partial<HostStatus> = {}): HostStatus {
  const usual = { pid: 1, up: true, state: 'up' as const, gpus: 2, gpusCommitted: 0, replicas: 0 };
  return { id, ...usual, note: '', ...more };
}

function cell(more: Partial<CellView> = {}): CellView {
  return {
    notebook: 'a',
    cell: 0,
    status: 'completed',
    reason: 'waited-for-gpus',
    host: 'h1',
    submittedAt: 0,
    endedAt: 0,
    gpus: 2,
    migrations: 0,
    attempt: 1,
    steps: [],
    refusals: [],
    unlistedHosts: 0,
    waits: [],
    ...more,
  };
}

function opened(id: string, more: Partial<DashboardNotebook> = {}): DashboardNotebook {
  return {
    id,
    isKnown: true,
    path: `${id}.ipynb`,
    user: 'ann',
    state: { is: 'idle' },
    gpus: 1,
    replicas: [
      { host: 'h10', state: 'ready' },
      { host: 'h2', state: 'ready' },
      { host: '', state: 'missing' },
    ],
    host: 'h2',
    queued: 0,
    openedAt: 0,
    executed: 0,
    moves: 0,
    ...more,
  };
}

function view(more: Partial<DashboardView>): DashboardView {
  const counts = { notebooks: 0, running: 0, waiting: 0 };
  const totals = { gpus: 0, boundGpus: 0, demandedGpus: 0, hosts: 0, ...counts };
  const lists = {
    gpuUsage: EMPTY_GPU_USAGE,
    mbPerGb: 1024,
    hosts: [],
    notebooks: [],
    waiting: [],
    cells: [],
    happenings: [],
  };
  return { at: 0, isPast: false, note: '', unrecorded: [], policy: '', totals, ...lists, ...more };
}

function status(hosts: HostStatus[], kernels: KernelStatus[] = []): SystemStatus {
  const gateway = { pid: 1, url: '', version: '', policy: 'notebookos', startedAt: '' };
  return { gateway, hosts, kernels, states: {} };
}

test('hostRows shows GPU models, and does not mark starting or retired hosts as lost', () => {
  const gpuModels = ['NVIDIA L4, 22 GB'];
  const down = { state: 'down', up: false } as const;
  const hosts = [
    told('h1', { ...down, gpuModels, isRetired: true }),
    told('h2', { ...down, rental: { state: 'starting', since: '' } }),
  ];
  const [first, second] = hostRows(undefined, status(hosts));
  assert.equal([first!.gpuModels, first!.state, second!.state], [gpuModels, 'unused', 'coming']);
});

test('hostRows gives each host its most important state, and keeps lost hosts', () => {
  const hosts = [
    told('h10', { isReserved: true }),
    told('h1', { state: 'down', note: 'no beats' }),
    told('h2', { isSuspect: true, isReserved: true }),
    told('h3', { state: 'drained' }),
    told('h4', { state: 'draining' }),
    told('h5'),
  ];
  const seen = ['h10', 'h2', 'h4', 'h5'].map((id) => allocated(id));
  assert.equal(
    hostRows(view({ hosts: seen }), status(hosts)).map(({ id, state }) => `${id} ${state}`),
    ['h1 lost', 'h2 suspect', 'h3 unused', 'h4 draining', 'h5 up', 'h10 reserved'],
  );
  const wanted = ['host 6', 'host 7'].map((id) => allocated(id, { state: 'coming' }));
  assert.equal(
    hostRows(view({ hosts: wanted }), status([told('h1', { state: 'down' })])).map(({ id }) => id),
    ['h1', 'host 7'],
    'a host in place of a lost one is not another',
  );
  const past = hostRows(view({ isPast: true, hosts: [allocated('h1')] }), status(hosts));
  assert.equal(
    past.map(({ id, state }) => `${id} ${state}`),
    ['h1 up'],
    'of the past only the books count',
  );
});

test('a notebook row shows the state, unsaved variables and hosts of its kernel', () => {
  const socket = { name: 's', reason: 'an open socket' };
  const held = { unreplicated: [socket], pinned: ['s: an open socket', 'a thread'] };
  const replica = { pid: 1, role: 'follower', applied: 1, process: 'ready' } as const;
  const replicas = ['h10', 'h2'].map((host) => ({ ...replica, id: host, host }));
  const kernels = [
    kernelStatus('a', { notebookState: { is: 'waiting', for: 'quota' }, why: 'over quota.' }),
    kernelStatus('b', { notebookState: { is: 'idle' }, gpus: 4, replicas, ...held }),
    kernelStatus('c1234567890', { state: 'lost-quorum', notebookState: { is: 'unknown' } }),
    kernelStatus('d', { notebookState: { is: 'hibernated' }, ...held }),
  ];
  const notebooks = [opened('a', { state: { is: 'running' } }), opened('b'), opened('closed')];
  const rows = notebookRows(view({ notebooks }), status([], kernels));
  assert.equal(
    rows.map(({ state, why = '' }) => `${notebookStateText(state)} ${why}`.trim()),
    ['waiting for GPU quota over quota.', 'idle', 'unknown', 'hibernated'],
  );
  assert.equal(rows[1]!.held, ['s: an open socket', 'a thread']);
  assert.equal(rows[3]!.held, [], 'what cannot be kept ends when the notebook falls asleep');
  assert.equal([rows[1]!.hosts, rows[1]!.gpus], [['h2', 'h10'], 4]);
  const faults = healthProblemsOf([hostIn('up')], rows).map(({ what }) => what);
  assert.equal(faults, ['Too few replicas are left for kernel c1234567.']);
});

test('a row is marked if its variables are tied to its process, or saved with caveats', () => {
  const markOf = (language: string, pinned: string[], pinKinds: PinKind[]): string => {
    const report = {
      unreplicated: [],
      pinned,
      pinKinds,
      stateBytes: 1,
      verification: 'pending' as const,
    };
    const kernel = kernelStatus('a', { pinned, pinKinds, saving: savingStatus(language, report) });
    return notebookRows(undefined, status([], [kernel]))[0]!.mark;
  };
  assert.is(markOf('python', [], []), '');
  assert.is(markOf('python', ['a thread'], ['activity']), 'Pinned to its process: a thread');
  assert.is(
    markOf('python', ['loss: its graph'], ['graph']),
    'Saved with caveats: loss: its graph',
  );
  assert.match(markOf('R', [], []), /^Tied to its process/);
});

test('the saved size is shown however small it is, unless it is unknown', () => {
  const sizes = [0, 1_200, 4e7].map((stateBytes) =>
    savedSizeText(kernelStatus('a', { stateBytes })),
  );
  assert.equal(sizes, ['0 B', '1.2 kB', '40.0 MB']);
  assert.is(savedSizeText(undefined), '');
});

function hostIn(state: HostRowState): HostRow {
  return { id: state, state, note: '', gpus: [], replicas: [] };
}

test('healthProblemsOf reports a system without a host in service', () => {
  for (const states of [[], ['coming'], ['unused', 'draining']] as const)
    assert.match(healthProblemsOf(states.map(hostIn), [])[0]!.what, /^No host is in service/);
  assert.equal(healthProblemsOf([hostIn('unused'), hostIn('up')], []), []);
});

test('healthProblemsOf reports a host that misses heartbeats', () => {
  assert.match(healthProblemsOf([hostIn('up'), hostIn('suspect')], [])[0]!.what, 'does not answer');
});

test('healthProblemsOf reports an excluded GPU with its reason', () => {
  const gpus = [{ host: 'up', gpu: 0, totalMb: 0, isExcluded: true, holders: [] }];
  const [fault] = healthProblemsOf([{ ...hostIn('up'), gpus, note: 'a process holds GPU 0' }], []);
  assert.is(fault?.advice, 'a process holds GPU 0.');
});

test('notebook rows keep their order while values change, and a new row comes last', () => {
  const rowsOf = (idle: Record<string, number>) => {
    const kernels = Object.entries(idle).map(([id, idleMs]) =>
      kernelStatus(id, { path: `${id}.ipynb`, idleMs, notebookState: { is: 'idle' } }),
    );
    return notebookRows(undefined, status([], kernels));
  };
  const ids = (idle: Record<string, number>, words = ''): string =>
    filterAndSortRows(rowsOf(idle), words)
      .map(({ id }) => id)
      .join('');
  assert.is(ids({ c: 5, a: 1, b: 9 }), 'abc');
  sortBy('idleMs', rowsOf({ c: 5, a: 1, b: 9 }));
  assert.is(ids({ c: 5, a: 1, b: 9 }), 'bca');
  assert.is(ids({ A: 99, c: 0, a: 70, b: 3 }), 'bcaA');
  assert.is(ids({ c: 0, a: 70, b: 3 }, 'IDLE b.ip'), 'b');
  sortBy('name', []);
  assert.is(ids({ c: 0, b: 3, a: 70 }), 'abc');
});

test('cellWaitAndOutcomeText says how long a cell waited, why, and how it ended', () => {
  const steps = [
    { step: 'gateway', ms: 5 },
    { step: 'queue', ms: 12_000 },
    { step: 'run', ms: 60_000 },
    { step: 'reply', ms: 4 },
  ] as const;
  const waits = [{ cause: 'waited-for-gpus', ms: 12_000, untilAt: 0 }] as const;
  assert.is(cellViewDelayMs(cell({ steps })), 12_005);
  assert.is(
    cellWaitAndOutcomeText(cell({ steps, waits })),
    'It started on h1 after 12 s: no host in service had enough GPUs or GPU memory free.',
  );
  assert.is(cellWaitAndOutcomeText(cell({ steps: steps.slice(2) })), 'It started on h1 at once.');
  assert.match(
    cellWaitAndOutcomeText(cell({ steps: steps.slice(0, 2), waits, status: 'waiting' })),
    /^It has waited for 12 s: no host/,
  );
  assert.is(
    cellWaitAndOutcomeText(cell({ status: 'aborted', outcome: { is: 'cancelled' } })),
    'It was cancelled.',
  );
});

test('cellWaitAndOutcomeText reports suspension apart from the start delay and its cause', () => {
  const steps = [
    { step: 'gateway', ms: 5 },
    { step: 'run', ms: 60_000 },
    { step: 'suspended', ms: 2_734_000 },
  ] as const;
  assert.is(
    cellWaitAndOutcomeText(cell({ steps, reason: 'suspended' })),
    'It started at once. Later it was suspended for 45 min 34 s in favour of other work. It last ran on h1.',
  );
  assert.is(
    cellWaitAndOutcomeText(
      cell({
        steps: [{ step: 'state_read', ms: 5_600 }],
        waits: [{ cause: 'loading', ms: 5_600, untilAt: 0 }],
      }),
    ),
    'It started on h1 after 5.6 s: its variables were being loaded.',
  );
});

test('activity names only notebooks that the user may see', () => {
  const A = { notebook: 'a', path: 'a.ipynb' };
  const about = { number: 1, at: 0, host: 'h1', cell: 0, gpus: 1, detail: '' };
  const said = (
    more: Pick<ActivityEvent, 'kind' | 'notebook'> & Partial<ActivityEvent>,
  ): string[] =>
    activityLinesOf([{ ...about, ...more }]).map(({ name, text }) => `${name} ${text}`);
  assert.equal(said({ ...A, kind: 'start' }), ['a.ipynb started a cell on h1 with 1 GPU']);
  assert.equal(said({ ...A, kind: 'wait', detail: 'waited-for-gpus' }), [
    'a.ipynb had to wait: no host in service had enough GPUs or GPU memory free',
  ]);
  assert.equal(said({ kind: 'start', notebook: '#7' }), []);
  const lost = { ...about, kind: 'host-down', notebook: '', detail: 'lost' } as const;
  const copy = { ...about, ...A, kind: 'replica-lost' } as const;
  const later = { ...copy, at: 5 };
  assert.equal(
    activityLinesOf([later, copy, lost]).map(({ name, text }) => `${name} ${text}`),
    ['a.ipynb lost its replica on h1', 'Host h1 went down'],
    'copies that go with their host are not told one by one',
  );
  const stop = { ...about, ...A, kind: 'reply', outcome: { is: 'stopped', by: 'server' } } as const;
  const stops = [
    { ...stop, cell: 1, at: 9 },
    { ...stop, cell: 0, at: 7 },
    { ...stop, cell: 0, at: 5 },
  ];
  assert.equal(
    activityLinesOf(stops).map(({ at }) => at),
    [9, 5],
    'a stop that a later gateway reports again is listed once',
  );
});

test('notebookRows sums GPU memory over all GPUs, and marks parked notebooks', () => {
  const holder = (kernel: string) => ({ kernel, state: 'idle', memoryMb: 500 }) as const;
  const gpu = { host: 'h1', gpu: 0, totalMb: 8_000, isExcluded: false, holders: [holder('a')] };
  const parked = [{ ...holder('b'), host: 'h1', gpu: 0 }];
  const gpuUsage = { gpus: [gpu, { ...gpu, gpu: 1 }], parked, waiting: [] };
  const notebooks = ['a', 'b', 'c'].map((id) => opened(id));
  const rows = notebookRows(view({ notebooks, gpuUsage }), undefined);
  assert.equal(
    rows.map(({ gpuMb, gpuNote }) => `${gpuMb} ${gpuNote}`.trim()),
    ['1000', '500 parked in RAM', '0'],
  );
});

test('hosts raise no false alarm while the view of the scheduler is loading', () => {
  const faults = (host: HostStatus) => healthProblemsOf(hostRows(undefined, status([host])), []);
  assert.equal(faults(told('h1')), []);
  assert.match(faults(told('h1', { state: 'drained' }))[0]!.what, /^No host is in service/);
});

test.run();
