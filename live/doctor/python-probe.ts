import { execFile } from 'node:child_process';
import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import { inheritedEnvironment } from '../agent/index.ts';
import { type DoctorResult, okResult, problemResult, warningResult } from './finding.ts';

const LOCAL_MS = 30_000;
const OLDEST_MINOR = 9;

/** File name of the Unix socket that the probe script creates to test the socket folder. */
export const PROBE_SOCKET_NAME = 'probe.sock';

/**
 * A diagnostic Python script that reports versions and tests permissions in the environment where
 * kernels run. Its arguments are the workspace and, in a container, the socket folder.
 */
export const PROBE_SCRIPT = `
import ctypes, fcntl, json, os, platform, socket, sys
def tried(action):
    try:
        return action() or ''
    except Exception as error:
        return getattr(error, 'strerror', None) or str(error) or type(error).__name__
found = {'python': '%d.%d.%d' % sys.version_info[:3], 'uid': os.getuid()}
found['libc'] = ' '.join(platform.libc_ver()) or 'musl'
found['linux'] = platform.release()
try:
    from importlib import metadata
    found['ipykernel'] = metadata.version('ipykernel')
except Exception:
    found['ipykernel'] = ''
folder = sys.argv[1]
path = os.path.join(folder, '.nbos-doctor-%s' % os.urandom(6).hex())
def write():
    with open(path, 'xb') as file:
        file.write(b'probe')
        file.flush()
        os.fsync(file.fileno())
    with open(path, 'rb') as file:
        if file.read() != b'probe':
            return 'a test file read back differently'
def lock():
    with open(path, 'r+b') as file:
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
def pages():
    number = {'x86_64': 323, 'aarch64': 282}.get(platform.machine())
    if number is None:
        return 'unknown processor'
    libc = ctypes.CDLL(None, use_errno=True)
    faults = libc.syscall(number, os.O_CLOEXEC | os.O_NONBLOCK | 1)
    if faults < 0:
        return os.strerror(ctypes.get_errno())
    os.close(faults)
def landlock():
    if sys.platform != 'linux':
        return 'not Linux'
    # This is landlock_create_ruleset, asked for its version.
    if ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, (444, 0, 0, 1))) < 0:
        return os.strerror(ctypes.get_errno())
found['write'] = tried(write)
found['lock'] = '' if found['write'] else tried(lock)
tried(lambda: os.remove(path))
found['pages'] = tried(pages)
found['landlock'] = tried(landlock)
def listen():
    if len(sys.argv) > 2:
        socket.socket(socket.AF_UNIX).bind(os.path.join(sys.argv[2], '${PROBE_SOCKET_NAME}'))
found['socket'] = tried(listen)
try:
    room = os.statvfs('/dev/shm')
    found['shmMb'] = room.f_blocks * room.f_frsize // 1048576
except OSError:
    found['shmMb'] = 0
print(json.dumps(found))
`;

const PROBED = z.object({
  python: z.string(),
  ipykernel: z.string(),
  uid: z.number(),
  libc: z.string(),
  /** version of the Linux kernel, as `uname -r` prints it */
  linux: z.string(),
  /** error from writing a file in the workspace; '' on success */
  write: z.string(),
  /** error from locking a file in the workspace; '' if there was none */
  lock: z.string(),
  /** error from the userfaultfd call that tracks changed memory pages; '' on success */
  pages: z.string(),
  /** error from asking for Landlock, the sandbox of trial imports; '' on success */
  landlock: z.string(),
  /** error from creating a Unix socket; '' if there was none */
  socket: z.string(),
  shmMb: z.number(),
});

/** The JSON result of the diagnostic Python script PROBE. */
export type PythonProbeResult = z.infer<typeof PROBED>;

/**
 * Parses the probe's output.
 * @throws NbosError kernel-failed
 */
export function parseProbeOutput(output: string, what: string): PythonProbeResult {
  const line = output.trim().split('\n').pop() ?? '';
  try {
    return PROBED.parse(JSON.parse(line));
  } catch {
    throw new NbosError(
      'kernel-failed',
      `${what}: its Python answered something unexpected: "${line.slice(0, 200)}"`,
      'Name another one.',
    );
  }
}

/**
 * Runs the diagnostic Python script as a plain process, as kernels run without containers.
 * @throws NbosError kernel-failed
 */
export function runLocalProbe(
  python: string,
  workspace: string,
  env: NodeJS.ProcessEnv,
): Promise<PythonProbeResult> {
  const options = { env: inheritedEnvironment(env), timeout: LOCAL_MS };
  return new Promise((resolve, reject) => {
    execFile(python, ['-c', PROBE_SCRIPT, workspace], options, (error, stdout, stderr) => {
      const last = stderr.trim().split('\n').pop() || error?.message;
      if (error === null) {
        try {
          resolve(parseProbeOutput(stdout, python));
        } catch (wrong) {
          reject(wrong);
        }
      } else
        reject(new NbosError('kernel-failed', `${python}: ${last}`, 'Name another with --python.'));
    });
  });
}

/**
 * Converts the diagnostic script's result into findings on access to the workspace, on tracking of
 * changed memory pages, on Landlock, and on /dev/shm.
 */
export function checkProbe(
  { uid, write, lock, pages, landlock, linux, shmMb }: PythonProbeResult,
  hasAccounts = false,
): DoctorResult[] {
  const told: DoctorResult[] = [];
  if (hasAccounts)
    told.push(okResult('kernels write in the workspace with the rights of their accounts'));
  else if (write !== '')
    told.push(
      problemResult(
        `kernels (uid ${uid}) cannot write to the workspace: ${write}`,
        'Give that user the folder (chown), or choose the user with --container-user.',
      ),
    );
  else if (lock !== '')
    told.push(
      warningResult(
        `files of the workspace cannot be locked: ${lock}`,
        'History and databases of notebooks may fail: mount it with locks (NFS 4, or lockd).',
      ),
    );
  else told.push(okResult(`kernels (uid ${uid}) can write and lock files in the workspace`));
  told.push(okResult(pagesText(pages, linux)));
  if (landlock !== '')
    told.push(
      warningResult(
        `kernels cannot use Landlock (${landlock}), so after a hibernation, crash or move, ` +
          'users must import their own modules again. Until then, those values stay saved',
        'Use Linux 5.13 or later with "landlock" in /sys/kernel/security/lsm. ' +
          'In a container, such as systemd-nspawn, allow the three landlock_* system calls.',
      ),
    );
  if (shmMb === 0) told.push(warningResult('kernels have no /dev/shm', 'Raise --shm-mb.'));
  return told;
}

/** The oldest Linux version that can report which pages were written. */
const PAGES_SINCE = [6, 7];

function pagesText(pages: string, linux: string): string {
  const [major = 0, minor = 0] = linux.split('.').map(Number);
  const [since = 0, sinceMinor = 0] = PAGES_SINCE;
  const isNew = major > since || (major === since && minor >= sinceMinor);
  if (pages === '' && isNew) return 'changed arrays are found by page tracking (userfaultfd)';
  const why = pages === '' ? `Linux ${linux} is older than ${PAGES_SINCE.join('.')}` : pages;
  return `changed arrays are found by their hash, which is slower (no page tracking: ${why})`;
}

/** The problem if an image's Python is too old or lacks ipykernel; otherwise undefined. */
export function checkImagePython(
  { python, ipykernel }: PythonProbeResult,
  image: string,
): DoctorResult | undefined {
  if (Number(python.split('.')[1]) < OLDEST_MINOR && python.startsWith('3.'))
    return problemResult(
      `image ${image} has Python ${python}; 3.${OLDEST_MINOR} is needed`,
      'Choose a newer image with --image.',
    );
  if (ipykernel !== '') return undefined;
  return problemResult(
    `image ${image} has Python ${python} without ipykernel`,
    'Choose an image with ipykernel, or make one with `nbos image build`.',
  );
}
