// Uses each function and action that kernels with replicas can have, in ways that a test can see.
import { notebookosPolicy } from '../../../core/policies/notebookos.ts';
import type { Policy, PolicyAction } from '../../../core/policies/policy.ts';

export default {
  ...notebookosPolicy,
  name: 'thrifty',
  summary: 'prefers the last host; after a cell it moves a standby to the first, and hibernates',
  options: { idleMs: { default: 60_000, meaning: 'idle time before a kernel hibernates' } },
  state: () => ({ delays: [], users: [] }),
  target: (hosts) => Math.max(...hosts.map(({ id }) => id)),
  executor: (candidates) => Math.max(...candidates.map(({ id }) => id)),
  onCell: ({ delayMs }, state) => {
    (state['delays'] as number[]).push(delayMs);
  },
  everyMs: 50,
  whileIdle: true,
  onTimer: ({ notebooks, nowMs, options }, state) => {
    state['users'] = notebooks.map(({ user }) => user);
    return notebooks.flatMap(({ session, hosts, ...notebook }): PolicyAction[] => {
      if (notebook.state !== 'idle' || notebook.cells === 0 || notebook.isMoving) return [];
      if (!hosts.includes(0)) return [{ kind: 'move', session, from: Math.min(...hosts), to: 0 }];
      const isLong = nowMs - notebook.idleSinceMs >= options['idleMs']!;
      return isLong ? [{ kind: 'hibernate', session }] : [];
    });
  },
} satisfies Policy;
