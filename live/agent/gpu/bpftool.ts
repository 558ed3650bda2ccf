import { execFile, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { DeviceNode } from './device-node.ts';
import { buildDenyProgram } from './ebpf-deny-program.ts';

const RUN = { timeout: 10_000, killSignal: 'SIGKILL', encoding: 'utf8' } as const;

/** Why bpftool cannot be run, '' when it can. */
export function whyNoBpftool(): string {
  return spawnSync('bpftool', ['version'], RUN).status === 0
    ? ''
    : 'cgroup v2 needs bpftool (Debian: bpftool, Ubuntu: linux-tools-$(uname -r))';
}

/**
 * Loads an eBPF deny program for each device and pins it in `pins`. The programs stay until reboot,
 * and all agents of the machine share them. Returns why loading failed, or ''.
 */
export function loadDenyPrograms(pins: string, nodes: readonly DeviceNode[]): string {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-bpf-'));
  try {
    for (const node of nodes) {
      const name = nameOf(node);
      const [file, pin] = [join(folder, name), join(pins, name)];
      if (existsSync(pin)) continue;
      writeFileSync(file, buildDenyProgram(name, ...numbersOf(node)));
      const { error, stderr } = spawnSync('bpftool', ['prog', 'load', file, pin], RUN);
      // Ignore the exit code: another agent may have pinned the same program meanwhile.
      if (!existsSync(pin))
        return `bpftool cannot load a program: ${error?.message ?? stderr.split('\n')[0]}`;
    }
    return '';
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/**
 * Denies a cgroup these devices by attaching their eBPF deny programs, or allows them by detaching
 * the programs. The container engine's own program stays: Linux opens a device only if all programs
 * agree. Calls for one cgroup must not overlap.
 */
export async function toggleDenyPrograms(
  pins: string,
  cgroup: string,
  change: 'allow' | 'deny',
  nodes: readonly DeviceNode[],
): Promise<void> {
  const attached = (await bpftool(cgroup, ['cgroup show .'])).split(/\s+/);
  const commands = nodes.map(nameOf).flatMap((name) => {
    const program = `. device pinned "${join(pins, name)}"`;
    if (attached.includes(name)) return change === 'allow' ? `cgroup detach ${program}` : [];
    return change === 'deny' ? `cgroup attach ${program} multi` : [];
  });
  if (commands.length > 0) await bpftool(cgroup, commands);
}

async function bpftool(cwd: string, commands: readonly string[]): Promise<string> {
  const running = promisify(execFile)('bpftool', ['batch', 'file', '-'], { ...RUN, cwd });
  // Ignore write errors: if bpftool exits before reading its commands, `running` rejects anyway.
  running.child.stdin?.on('error', () => undefined).end(`${commands.join('\n')}\n`);
  return (await running).stdout;
}

/**
 * Name of the eBPF program that denies a device. The device numbers are in hexadecimal because
 * Linux keeps only 15 characters of the name.
 */
function nameOf(node: DeviceNode): string {
  const [major, minor] = numbersOf(node);
  return `nbos_${major.toString(16)}_${minor.toString(16)}`;
}

function numbersOf({ number }: DeviceNode): [major: number, minor: number] {
  return number.split(':').map(Number) as [number, number];
}
