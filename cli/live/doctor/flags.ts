import { booleanOption, type FlagTable, portOption, stringOption } from '../../arguments.ts';

/** Flags of `nbos doctor`, in addition to the Docker flags. */
export const DOCTOR_FLAGS: FlagTable = {
  config: stringOption(
    'site file from which to read the settings to check; a host that joined by invitation uses its own copy',
  ),
  workspace: stringOption('working directory of kernels (default: the current one)'),
  store: stringOption('store to try out: file:DIR, s3://, redis:// or webhdfs://'),
  python: stringOption('Python for kernels without containers (default: the first that is found)'),
  quick: booleanOption(
    'check only the installation, disks, Python, GPUs, data sets and certificate',
  ),
  gpu: booleanOption('run real kernels on the idle GPUs, and measure them for the simulator'),
  report: stringOption(
    "with --gpu: write the versions, the driver's answers and the measured times to this JSON file, without names or tokens",
  ),
  port: portOption(1, 'TCP port to check for availability'),
  join: stringOption('tcp://HOST:PORT of the gateway that this host will join'),
  keys: stringOption('file of keys to join with, as nbos keys made it'),
  gateway: stringOption(
    'URL of a gateway: check its hosts, its clock, and whether all hosts see the same workspace',
  ),
  kernel: stringOption('notebook or id of a kernel: show how its processes ended on this host'),
  container: stringOption('id or name of a container: show how it ended'),
};
