import { flag, type OptionTable, tcpPort, word } from '../arguments.ts';

/** Flags of `nbos doctor`, in addition to the Docker flags. */
export const DOCTOR_FLAGS: OptionTable = {
  config: word(
    'site file, which gives the flags below; a host that joined by invitation has its own',
  ),
  workspace: word('working directory of kernels (default: the current one)'),
  store: word('store to try out: file:DIR, s3://, redis:// or webhdfs://'),
  python: word('Python of kernels that are processes (default: the one that is found first)'),
  quick: flag('check only the installation, disks, Python, GPUs, data sets and certificate'),
  gpu: flag('run real kernels on the idle GPUs, and measure them for the simulator'),
  report: word(
    'with --gpu: JSON file for versions, raw answers and times, without names or tokens',
  ),
  port: tcpPort(1, 'TCP port to check for availability'),
  join: word('tcp://HOST:PORT of the gateway that this host will join'),
  keys: word('file of keys to join with, as nbos keys made it'),
  gateway: word('URL of a gateway: its hosts, whether all see one workspace, and its clock'),
  kernel: word('notebook or id of a kernel: how its processes ended on this host'),
  container: word('id or name of a container: how it ended'),
};
