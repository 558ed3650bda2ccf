/** The steps into which reports divide the time from a cell's submission until its code starts. */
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

/** The steps into which reports divide the time from the start of a cell's code until its reply. */
export const RUN_STEPS = ['run', 'suspended', 'device_unload', 'state_commit', 'reply'] as const;
export type RunStep = (typeof RUN_STEPS)[number];
