// The policy `shared` with another order: the waiting cell that has run least goes next.
import { POLICIES } from 'notebookos/policies';
import type { Policy } from 'notebookos/policy';

const shared = POLICIES['shared']!;

export default {
  ...shared,
  name: 'least-served',
  summary: 'as shared, but the cell that has run least goes next',
  defaults: { ...shared.defaults, queueOrder: 'policy' },
  order: (a, b) => a.servedMs - b.servedMs,
} satisfies Policy;
