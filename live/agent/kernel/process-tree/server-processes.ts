import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { descendantsOf } from './descendants.ts';
import { tryOrDefault } from './process-tree.ts';

/** A kernel with more processes is not searched for servers, as reading /proc blocks the agent. */
const MAX_PROCESSES = 256;
/** A kernel whose processes have more open files in total is not searched for servers. */
const MAX_FILES = 4096;
/**
 * The helper sets this variable after the kernel has started. /proc therefore shows it only for
 * programs that cells have launched, and not for the kernel, its wrappers or its forked workers.
 */
const MARK = /(?:^|\0)NOTEBOOKOS_PROCESS=(\w+)/;
/** A process with one of these libraries could start to use a GPU at any moment. */
const GPU_LIBRARY = /\/(libtorch|jaxlib\/|libcudart)|nbos-cuda-used/;
/**
 * The stand-in loads the driver into every Python process of a kernel, so a mapped driver shows GPU
 * use only if the stand-in is absent. The stand-in maps `nbos-cuda-used` when CUDA is used.
 */
const DRIVER = '/libcuda.so';
const STAND_IN = '/gpu-room.so';
const GPU_DEVICE = /^\/dev\/(nvidia|dri\/|kfd)/;
const LISTEN = '0A';

interface TcpSocket {
  /** The socket's name in the links under /proc/PID/fd, in the form `socket:[INODE]`. */
  readonly link: string;
  readonly isListening: boolean;
  readonly port: string;
  readonly peerPort: string;
}

/**
 * The members of a kernel's tree that only serve a port, such as TensorBoard, with their children.
 * Such a program listens on TCP, has nothing to do with GPUs, and has no connection to the rest of
 * the tree. A coordinator such as Ray's has connections, and would declare paused workers dead.
 */
export function findServerProcesses(root: number, members: readonly number[]): number[] {
  if (members.length < 2 || members.length > MAX_PROCESSES) return [];
  const markOf = (pid: number): string | undefined => MARK.exec(readProcFile(pid, 'environ'))?.[1];
  const inherited = markOf(root);
  const launched = members.filter((pid) => ![undefined, inherited].includes(markOf(pid)));
  const files = launched.length === 0 ? undefined : openFiles(members);
  if (files === undefined) return [];
  const table = new Map(tcpSockets(root).map((each) => [each.link, each]));
  const filesOf = (pid: number): string[] => files.get(pid) ?? [];
  const socketsOf = (pid: number): TcpSocket[] =>
    filesOf(pid).flatMap((link) => table.get(link) ?? []);
  const mayUseGpu = (pid: number): boolean =>
    filesOf(pid).some((link) => GPU_DEVICE.test(link)) || hasGpuLibrary(readProcFile(pid, 'maps'));
  const servers = new Set<number>();
  for (const pid of launched) {
    if (servers.has(pid) || !socketsOf(pid).some(({ isListening }) => isListening)) continue;
    const family = [pid, ...descendantsOf(pid)];
    const ends = new Set(family.flatMap(socketsOf).map((each) => `${each.port} ${each.peerPort}`));
    const others = members.filter((each) => !family.includes(each)).flatMap(socketsOf);
    if (others.some((each) => ends.has(`${each.peerPort} ${each.port}`))) continue;
    if (!family.some(mayUseGpu)) for (const each of family) servers.add(each);
  }
  return [...servers];
}

function hasGpuLibrary(maps: string): boolean {
  return GPU_LIBRARY.test(maps) || (maps.includes(DRIVER) && !maps.includes(STAND_IN));
}

/** Reads /proc/PID/NAME. Returns '' if the process is gone or may not be inspected. */
export function readProcFile(pid: number, name: string): string {
  return tryOrDefault(() => readFileSync(`/proc/${pid}/${name}`, 'latin1'), '');
}

/** What each process has open. Undefined if that is more than MAX_FILES in all. */
function openFiles(pids: readonly number[]): Map<number, string[]> | undefined {
  const files = new Map<number, string[]>();
  let count = 0;
  for (const pid of pids) {
    const names = tryOrDefault(() => readdirSync(`/proc/${pid}/fd`), []);
    count += names.length;
    if (count > MAX_FILES) return undefined;
    const links = names.map((name) =>
      tryOrDefault(() => readlinkSync(`/proc/${pid}/fd/${name}`), ''),
    );
    files.set(pid, links);
  }
  return files;
}

/** The sockets in the network namespace of a process. */
function tcpSockets(pid: number): TcpSocket[] {
  const rows = ['net/tcp', 'net/tcp6'].flatMap((name) =>
    readProcFile(pid, name).split('\n').slice(1),
  );
  return rows.map((row) => {
    const fields = row.trim().split(/\s+/);
    const [, address = '', peer = '', state] = fields;
    return {
      link: `socket:[${fields[9]}]`,
      isListening: state === LISTEN,
      port: address.slice(-4),
      peerPort: peer.slice(-4),
    };
  });
}
