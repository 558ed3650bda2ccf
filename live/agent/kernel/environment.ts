import { delimiter, join } from 'node:path';

type Variables = Readonly<Record<string, string | undefined>>;

/**
 * What a kernel takes from the environment of the program that starts it. Everything else stays
 * out: tokens, keys and settings of ours or of a cloud are nobody's business in a notebook.
 */
const INHERITED = new Set([
  'PATH',
  'HOME',
  'USER',
  'LOGNAME',
  'SHELL',
  'LANG',
  'LANGUAGE',
  'TZ',
  'TERM',
  'TMPDIR',
  'DISPLAY',
  'PYTHONPATH',
  'PYTHONWARNINGS',
  'VIRTUAL_ENV',
  'PIP_CERT',
  'PIP_CONFIG_FILE',
  'PIP_EXTRA_INDEX_URL',
  'PIP_FIND_LINKS',
  'PIP_INDEX_URL',
  'PIP_NO_INDEX',
  'PIP_TRUSTED_HOST',
  'UV_DEFAULT_INDEX',
  'UV_INDEX_URL',
  'JUPYTER_PATH',
  'JUPYTER_DATA_DIR',
  'IPYTHONDIR',
  'MPLBACKEND',
  'MPLCONFIGDIR',
  'HF_HOME',
  'TORCH_HOME',
  'OMP_NUM_THREADS',
  'MKL_NUM_THREADS',
  'OPENBLAS_NUM_THREADS',
  'NUMEXPR_NUM_THREADS',
  'LD_LIBRARY_PATH',
  'DYLD_LIBRARY_PATH',
  'CUDA_HOME',
  'CUDA_PATH',
  'JAVA_HOME',
  'R_HOME',
  'JULIA_DEPOT_PATH',
]);
const INHERITED_PREFIXES = ['LC_', 'CONDA_', 'SSL_', 'XDG_', 'REQUESTS_CA_', 'CURL_CA_'];
const PROXIES = /^(https?|ftp|no|all)_proxy$/i;
const SECRETS = /TOKEN|SECRET|PASSWORD|CREDENTIAL/i;
/** An index with a password in its address. */
const SECRET_ADDRESS = /:\/\/[^/\s]*@/;

/** Names that a kernelspec or a client may not set: they decide what runs, or which GPUs are seen. */
const RESERVED =
  /^(NBOS_|LD_PRELOAD$|LD_AUDIT$|DYLD_INSERT|JPY_|CUDA_VISIBLE_DEVICES$|PYTHONHASHSEED$)/;

/** Where a Python kernel runs and where what it installs goes. */
export interface PackagePlace {
  /** the interpreter to start */
  python: string;
  /** its prefix: packages go below it, and it is the VIRTUAL_ENV of the kernel */
  prefix: string;
  /** folders with the programs of its packages, for the PATH */
  bins: readonly string[];
}

export interface EnvironmentOptions {
  /** environment of the program that starts the kernel */
  outer: Variables;
  /** KERNEL_* and the kernelspec's own variables, validated */
  kernel: Readonly<Record<string, string>>;
  /** where packages go that the kernel's user installs, see user-place.ts; '' for nowhere */
  packages: string;
  hashSeed: number;
  /** the interpreter's user site, which PYTHONUSERBASE would hide; '' for none */
  userSite: string;
  /** where a Python kernel's packages go; left out for other kernels */
  place?: PackagePlace;
}

/** The whole environment of a kernel process. */
export function kernelEnvironment(options: EnvironmentOptions): Record<string, string> {
  const { kernel, packages, hashSeed, userSite, place } = options;
  const environment = inheritedEnvironment(options.outer);
  for (const [name, value] of Object.entries(kernel))
    if (!RESERVED.test(name)) environment[name] = value;
  environment['PYTHONHASHSEED'] = String(hashSeed);
  // Output that a cell writes past Python (print of a child) must not wait in a buffer.
  environment['PYTHONUNBUFFERED'] = '1';
  // Without it the debugger warns of frozen modules in every kernel.
  environment['PYDEVD_DISABLE_FILE_VALIDATION'] ??= '1';
  // Else torch.cuda.is_available() starts CUDA, and the process never sees the GPUs of later cells.
  environment['PYTORCH_NVML_BASED_CUDA_CHECK'] ??= '1';
  if (packages !== '') environment['PYTHONUSERBASE'] = userBase(packages);
  if (place !== undefined) {
    environment['VIRTUAL_ENV'] = place.prefix;
    const programs = [...place.bins, join(userBase(packages), 'bin'), environment['PATH'] ?? ''];
    environment['PATH'] = programs.join(delimiter);
  }
  if (userSite !== '' && packages !== '') {
    const path = environment['PYTHONPATH'];
    environment['PYTHONPATH'] = path ? `${path}${delimiter}${userSite}` : userSite;
  }
  return environment;
}

/** What of `outer` any program may know that we start for a user. */
export function inheritedEnvironment(outer: Variables): Record<string, string> {
  const environment: Record<string, string> = {};
  for (const [name, value] of Object.entries(outer))
    if (value !== undefined && isInherited(name, value)) environment[name] = value;
  return environment;
}

/** Where `pip install --user` puts packages, the same for all replicas. */
export function userBase(packages: string): string {
  return join(packages, 'python');
}

function isInherited(name: string, value: string): boolean {
  if (/^(PIP|UV)_/.test(name) && SECRET_ADDRESS.test(value)) return false;
  if (INHERITED.has(name) || PROXIES.test(name)) return true;
  return INHERITED_PREFIXES.some((prefix) => name.startsWith(prefix)) && !SECRETS.test(name);
}
