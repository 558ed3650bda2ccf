import { randomBytes } from 'node:crypto';
import { chmod, link, lstat, mkdir, symlink, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import { writeFileAtomically } from '../../../../util/files/atomic-write.ts';

/** Longest path of a Unix socket, excluding the terminating NUL. */
const MAX_PATH_BYTES = 107;
/**
 * Port numbers for the connection file. With IPC, Jupyter appends them to the socket file names.
 */
const PORTS = { shell: 1, iopub: 2, stdin: 3, control: 4, heartbeat: 5 } as const;
/**
 * Gives a socket a second path: a hard link on Linux, and a symlink on other systems, where link()
 * may follow symlinks or may not support sockets.
 */
const givesName = process.platform === 'linux' ? link : symlink;

/** A kernel's endpoints: Unix sockets in its private directory. No TCP port is opened. */
export interface KernelEndpoints extends Readonly<Record<keyof typeof PORTS, string>> {
  /** path of the connection file, for {connection_file} in argv */
  readonly file: string;
  /** HMAC key with which the kernel's Jupyter messages are signed. */
  readonly key: string;
}

/**
 * Creates the 0700 directory and, inside it, the kernel's folder with a 0600 connection file. A
 * container mounts that whole folder, because the kernel may rewrite the file. `inside` is the
 * folder's path as the kernel sees it. Throws `path-too-long`.
 */
export async function writeConnectionFile(
  directory: string,
  inside = kernelWritableFolder(directory),
): Promise<KernelEndpoints> {
  const folder = kernelWritableFolder(directory);
  const base = join(folder, 's');
  const longest = Buffer.byteLength(`${base}-5`);
  if (longest > MAX_PATH_BYTES)
    throw new NbosError(
      'path-too-long',
      `${directory}: sockets in it would have paths of ${longest} bytes, at most ${MAX_PATH_BYTES} are possible`,
      'Set XDG_RUNTIME_DIR to a shorter directory of yours.',
    );
  await mkdir(folder, { recursive: true, mode: 0o700 });
  for (const each of [directory, folder]) await chmod(each, 0o700);
  const key = randomBytes(24).toString('hex');
  const file = join(folder, 'connection.json');
  const settings = {
    transport: 'ipc',
    ip: join(inside, 's'),
    shell_port: PORTS.shell,
    iopub_port: PORTS.iopub,
    stdin_port: PORTS.stdin,
    control_port: PORTS.control,
    hb_port: PORTS.heartbeat,
    signature_scheme: 'hmac-sha256',
    key,
  };
  await writeFileAtomically(file, JSON.stringify(settings), { durable: false });
  const held = (port: number): string => `ipc://${join(directory, `s-${port}`)}`;
  return {
    file: join(inside, 'connection.json'),
    key,
    shell: held(PORTS.shell),
    iopub: held(PORTS.iopub),
    stdin: held(PORTS.stdin),
    control: held(PORTS.control),
    heartbeat: held(PORTS.heartbeat),
  };
}

/** The part of a kernel's directory that the kernel itself writes to. */
export function kernelWritableFolder(directory: string): string {
  return join(directory, 'k');
}

/**
 * Hard-links the kernel's sockets outside its writable folder, and the agent connects only through
 * those links. A kernel therefore cannot redirect the agent to a neighbour's socket. False until
 * all sockets exist. Rejects `kernel-failed` if one is not a socket.
 */
export async function hardLinkSockets(directory: string): Promise<boolean> {
  for (const port of Object.values(PORTS)) {
    const [own, held] = [kernelWritableFolder(directory), directory].map((each) =>
      join(each, `s-${port}`),
    ) as [string, string];
    try {
      await givesName(own, held);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'ENOENT') return false;
      if (code === 'EEXIST') continue;
      throw error;
    }
    const found = await lstat(held);
    if (found.isSocket() || givesName === symlink) continue;
    await unlink(held);
    throw new NbosError(
      'kernel-failed',
      `${own} is not a socket: something in this kernel's environment has put it there`,
      "Look for code that runs when Python starts: .pth files of packages, IPython's startup files.",
    );
  }
  return true;
}
