/** The steps between submission and user code, in the order in which they are charged. */
export const DELAY_STEPS = [
  'gateway',
  'queue',
  'provisioning',
  'container_start',
  'migration',
  'state_read',
  'election',
  'device_load',
  'lost',
] as const;
export type DelayStep = (typeof DELAY_STEPS)[number];

/** The steps from user code to reply. */
export const RUN_STEPS = ['run', 'suspended', 'device_unload', 'state_commit', 'reply'] as const;
export type RunStep = (typeof RUN_STEPS)[number];
