import { RESERVED_VARIABLES, VARIABLE_NAME_PATTERN } from './kernel-rights-and-secrets.ts';

/** Which variables of a user's own shell reach that user's kernels and jobs. */

type Variables = Readonly<Record<string, string | undefined>>;

/** Variables that describe the shell's own process, or the kernel or job that has started it. */
const OF_PROCESS = /^(_|PWD|OLDPWD|SHLVL|NOTEBOOKOS_.*|KERNEL_(ID|WORKING_DIR|GPUS|IMAGE))$/;
const PROXY = /^(https?|ftp|all)_proxy$/i;
const LOOPBACK = /^(\w+:\/\/)?([^/@]*@)?(localhost|127\.[\d.]+|\[::1\])(:|\/|$)/i;

/** All variables of a shell but those that NotebookOS sets or keeps secret, such as its token. */
export function inheritableShellVariables(all: Variables): Record<string, string> {
  const isPassed = (name: string): boolean =>
    VARIABLE_NAME_PATTERN.test(name) && !RESERVED_VARIABLES.test(name) && !OF_PROCESS.test(name);
  const pairs = Object.entries(all).filter(
    ([name, value]) => isPassed(name) && value !== undefined,
  );
  return Object.fromEntries(pairs) as Record<string, string>;
}

/** Whether a variable names a proxy that a container cannot reach. */
export function isLoopbackProxy(name: string, value = ''): boolean {
  return PROXY.test(name) && LOOPBACK.test(value);
}
