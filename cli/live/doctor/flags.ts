import { booleanOption, type FlagTable, portOption, stringOption } from '../../arguments.ts';

/** Flags of `nbos doctor`, in addition to the Docker flags. */
export const DOCTOR_FLAGS: FlagTable = {
  config: stringOption(
    'site file, which gives the flags below; a host that joined by invitation has its own',
  ),
  workspace: stringOption('working directory of kernels (default: the current one)'),
  store: stringOption('store to try out: file:DIR, s3://, redis:// or webhdfs://'),
  python: stringOption(
    'Python of kernels that are processes (default: the one that is found first)',
  ),
  quick: booleanOption(
    'check only the installation, disks, Python, GPUs, data sets and certificate',
  ),
  gpu: booleanOption('run real kernels on the idle GPUs, and measure them for the simulator'),
  report: stringOption(
    'with --gpu: JSON file for versions, raw answers and times, without names or tokens',
  ),
  port: portOption(1, 'TCP port to check for availability'),
  join: stringOption('tcp://HOST:PORT of the gateway that this host will join'),
  keys: stringOption('file of keys to join with, as nbos keys made it'),
  gateway: stringOption(
    'URL of a gateway: its hosts, whether all see one workspace, and its clock',
  ),
  kernel: stringOption('notebook or id of a kernel: how its processes ended on this host'),
  container: stringOption('id or name of a container: how it ended'),
};
