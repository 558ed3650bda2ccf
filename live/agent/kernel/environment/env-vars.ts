import { delimiter, join, resolve, sep } from 'node:path';
import { isExtensionKernelId } from '../../../protocol/api/extension-kernel-id.ts';
import {
  type Dataset,
  RESERVED_VARIABLES,
} from '../../../protocol/grants/kernel-rights-and-secrets.ts';
import {
  inheritableShellVariables,
  isLoopbackProxy,
} from '../../../protocol/grants/shell-variables.ts';
import { DEFAULT_KERNEL_USER, type KernelUser } from '../user-folders.ts';

type Variables = Readonly<Record<string, string | undefined>>;

/**
 * Environment variables that a kernel inherits. This is an allowlist, so that tokens, keys and
 * settings of NotebookOS or a cloud stay out of notebooks.
 */
const INHERITED = new Set([
  'PATH',
  'HOME',
  'USER',
  'LOGNAME',
  'SHELL',
  'LANG',
  'LANGUAGE',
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
  'OMP_NUM_THREADS',
  'MKL_NUM_THREADS',
  'OPENBLAS_NUM_THREADS',
  'OPENBLAS_THREAD_TIMEOUT',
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
/**
 * Variables that mean the same inside a container: the time zone, and settings of machine learning
 * libraries.
 */
const SETTINGS = new Set([
  'TZ',
  'HF_ENDPOINT',
  'HF_HUB_OFFLINE',
  'HF_HUB_DISABLE_PROGRESS_BARS',
  'HF_HUB_DISABLE_TELEMETRY',
  'HF_HUB_DISABLE_XET',
  'HF_HUB_DOWNLOAD_TIMEOUT',
  'HF_HUB_ENABLE_HF_TRANSFER',
  'HF_HUB_ETAG_TIMEOUT',
  'HF_DATASETS_OFFLINE',
  'TRANSFORMERS_OFFLINE',
  'TRANSFORMERS_VERBOSITY',
  'TOKENIZERS_PARALLELISM',
  'JAX_PLATFORMS',
  'JAX_PLATFORM_NAME',
  'JAX_ENABLE_X64',
  'XLA_FLAGS',
  'XLA_PYTHON_CLIENT_ALLOCATOR',
  'XLA_PYTHON_CLIENT_MEM_FRACTION',
  'XLA_PYTHON_CLIENT_PREALLOCATE',
  'PYTORCH_ALLOC_CONF',
  'PYTORCH_CUDA_ALLOC_CONF',
  'CUBLAS_WORKSPACE_CONFIG',
  'KERAS_BACKEND',
  'TF_CPP_MIN_LOG_LEVEL',
  'TF_FORCE_GPU_ALLOW_GROWTH',
  'WANDB_MODE',
  'DO_NOT_TRACK',
]);
/** Environment variables that name machine learning libraries' caches of models and data sets. */
const CACHES = new Set([
  'HF_HOME',
  'HF_HUB_CACHE',
  'HF_DATASETS_CACHE',
  'TRANSFORMERS_CACHE',
  'TORCH_HOME',
  'KERAS_HOME',
  'TFDS_DATA_DIR',
  'JAX_COMPILATION_CACHE_DIR',
]);
const PROXIES = /^(https?|ftp|no|all)_proxy$/i;
/** Variables whose value is an address, which may begin with `USER:PASSWORD@`. */
const ADDRESSES = /_proxy$|^(PIP|UV)_.*(_URL|_INDEX|_LINKS)$|^HF_ENDPOINT$/i;
const LOOPBACK = /^(\w+:\/\/)?(localhost|127\.[\d.]+|\[::1\])(:|\/|$)/i;
const SECRETS = /TOKEN|SECRET|PASSWORD|CREDENTIAL/i;

/** The interpreter of a Python kernel, and where the packages that it installs go. */
export interface PackageEnvironment {
  /** the interpreter to start */
  python: string;
  /** Root of the Python environment. Packages go below it, and it is the kernel's VIRTUAL_ENV. */
  prefix: string;
  /** Directories with the executables of installed packages, to be added to the kernel's PATH. */
  bins: readonly string[];
  /**
   * Root of the operator's Python environment, whose packages the user's environment also sees.
   * Absent for /usr and /usr/local, which Jupyter searches anyway.
   */
  below?: string;
}

/** The inputs from which `buildKernelEnvVars` builds a kernel's environment variables. */
export interface KernelEnvVarInputs {
  /** The agent's environment. */
  outer: Variables;
  /** Names of the agent's environment variables to pass to kernels, even if they hold secrets. */
  named?: readonly string[] | undefined;
  /** Validated environment variables of this kernel: KERNEL_* and those of its kernelspec. */
  kernel: Readonly<Record<string, string>>;
  /** Directory for the packages that the user installs, or ''; see user-folders.ts. */
  packages: string;
  hashSeed: number;
  /**
   * Python's user site-packages directory, if any. It is added to PYTHONPATH, because setting
   * PYTHONUSERBASE would hide it.
   */
  userSite?: string | undefined;
  /** where a Python kernel's packages go; left out for other kernels */
  place?: PackageEnvironment;
}

/** The whole environment of a kernel process. */
export function buildKernelEnvVars(options: KernelEnvVarInputs): Record<string, string> {
  const { outer, named = [], kernel, packages, hashSeed, userSite, place } = options;
  const environment = inheritedEnvironment(outer);
  const given = named.map((name) => [name, outer[name]] as const);
  for (const [name, value] of [...given, ...Object.entries(kernel)])
    if (value !== undefined && !isReservedVariable(name)) environment[name] = value;
  environment['PYTHONHASHSEED'] = String(hashSeed);
  // Output that bypasses Jupyter, such as a child's print, must not wait in a buffer.
  environment['PYTHONUNBUFFERED'] = '1';
  // Without it the debugger warns of frozen modules in every kernel.
  environment['PYDEVD_DISABLE_FILE_VALIDATION'] ??= '1';
  // Else torch.cuda.is_available() starts CUDA, and the process never sees the GPUs of later cells.
  environment['PYTORCH_NVML_BASED_CUDA_CHECK'] ??= '1';
  // The helper makes GPUs visible once a cell has leased them.
  if (place !== undefined) environment['CUDA_VISIBLE_DEVICES'] = '';
  // JAX and TensorFlow would take nearly all of a GPU, which parking must then copy.
  environment['XLA_PYTHON_CLIENT_PREALLOCATE'] ??= 'false';
  environment['TF_FORCE_GPU_ALLOW_GROWTH'] ??= 'true';
  if (packages !== '') environment['PYTHONUSERBASE'] = pythonUserBase(packages);
  if (place !== undefined) {
    environment['VIRTUAL_ENV'] = place.prefix;
    const programs = [
      ...place.bins,
      join(pythonUserBase(packages), 'bin'),
      environment['PATH'] ?? '',
    ];
    environment['PATH'] = programs.join(delimiter);
  }
  if (userSite !== undefined && packages !== '') {
    const path = environment['PYTHONPATH'];
    environment['PYTHONPATH'] = path ? `${path}${delimiter}${userSite}` : userSite;
  }
  return environment;
}

/** Variables with the path of each data set: DATASET_<NAME>, and the name the operator chose. */
export function datasetVariables(
  datasets: readonly Dataset[] | undefined,
  pathOf: (dataset: Dataset) => string,
): Record<string, string> {
  const pairs = (datasets ?? []).flatMap((dataset) => {
    const own = `DATASET_${dataset.name.toUpperCase().replace(/\W/g, '_')}`;
    return [own, dataset.variable ?? own].map((name) => [name, pathOf(dataset)]);
  });
  return Object.fromEntries(pairs);
}

/** The variables of `outer` that are safe for any program started for a user. */
export function inheritedEnvironment(outer: Variables): Record<string, string> {
  const environment: Record<string, string> = {};
  for (const [name, value] of Object.entries(outer))
    if (value !== undefined && isInherited(name, value)) environment[name] = value;
  return environment;
}

/** Where `pip install --user` puts packages, the same for all replicas. */
export function pythonUserBase(packages: string): string {
  return join(packages, 'python');
}

/** Where `ipykernel install --user` writes, and the gateway finds a user's own kernelspecs. */
export function jupyterDataFolder(home: string): string {
  return join(home, '.local/share/jupyter');
}

/** Whether only NotebookOS may set this environment variable of a kernel. */
export function isReservedVariable(name: string): boolean {
  return RESERVED_VARIABLES.test(name);
}

/**
 * Selects the agent's environment variables (`outer`) that make sense in a container, which sees
 * only the directories `reached` and cannot reach the host's loopback addresses. Variables that the
 * operator has `named` are always included.
 */
export function filterEnvForContainer(
  outer: Variables,
  named: readonly string[],
  reached: readonly string[],
): Variables {
  const isReached = (path: string): boolean =>
    reached.some((folder) => folder !== '' && (resolve(path) + sep).startsWith(folder + sep));
  const applies = ([name, value = '']: [string, string | undefined]): boolean => {
    if (named.includes(name)) return true;
    if (CACHES.has(name)) return isReached(value);
    if (/^no_proxy$/i.test(name)) return true;
    return (SETTINGS.has(name) || PROXIES.test(name)) && !LOOPBACK.test(value);
  };
  return Object.fromEntries(Object.entries(outer).filter(applies));
}

/**
 * The names of the variables that the kernels of the agent's own user get besides the usual ones.
 * A container gets none that describes this machine's programs.
 */
export function ownerEnvVarNames(outer: Variables, isContained: boolean): string[] {
  const all = inheritableShellVariables(outer);
  const fitsContainer = (name: string): boolean =>
    hasPassword(name, all[name])
      ? !isLoopbackProxy(name, all[name])
      : !isListed(name) && !/^(DOCKER_|LD_|PYTHON(HOME|STARTUP)$)/.test(name);
  return Object.keys(all).filter((name) => !isContained || fitsContainer(name));
}

/** The names that a user's kernels get besides the usual ones: see `ownerEnvVarNames`. */
export function extraVariableNamesFor(
  { named = [], own = [] }: { named?: readonly string[]; own?: readonly string[] },
  options: KernelUser & { kernel?: string },
): readonly string[] {
  return getsOwnerVariables(options) ? [...named, ...own] : named;
}

/** The owner's shell may hold her tokens, which the code of her students must not get. */
export function getsOwnerVariables({
  userId,
  kernel = '',
}: KernelUser & { kernel?: string }): boolean {
  return userId === DEFAULT_KERNEL_USER.userId && !isExtensionKernelId(kernel);
}

/** Names of variables that kernels would inherit if they held no password. */
export function withheldPasswordVarNames(outer: Variables): string[] {
  return Object.keys(outer).filter((name) => isListed(name) && hasPassword(name, outer[name]));
}

function isInherited(name: string, value: string): boolean {
  return isListed(name) && !hasPassword(name, value);
}

function hasPassword(name: string, value = ''): boolean {
  return ADDRESSES.test(name) && /(^|:\/\/)[^/\s]*@/.test(value);
}

function isListed(name: string): boolean {
  if (INHERITED.has(name) || SETTINGS.has(name) || CACHES.has(name) || PROXIES.test(name))
    return true;
  return INHERITED_PREFIXES.some((prefix) => name.startsWith(prefix)) && !SECRETS.test(name);
}
