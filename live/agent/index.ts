// All that the command line and the doctor use of the agent. Its other files are private.

export { startAgent } from './agent.ts';
export type { Agent, Capacity, Reach } from './agent-options.ts';
export { findOrRecallGpus, RecalledGpuAccess } from './broken-driver.ts';
export { lastLines, textOf } from './container/container-exit.ts';
export { bindOf, creationOf } from './container/container-request.ts';
export { containerFactory } from './container/containers.ts';
export { datasetMountsOf } from './container/dataset-mounts.ts';
export { type DockerSettings, STANDARD_DOCKER } from './container/docker-settings.ts';
export { type Engine, engineAt, refuseUnfit, statusOf } from './container/engine.ts';
export { DEFAULT_IMAGE, KERNEL_ARGV } from './container/names.ts';
export { isOpenNetwork, provideOwnNetwork } from './container/network.ts';
export { takePrecedence } from './container/precedence.ts';
export { own } from './container/state-share.ts';
export { ownerOf, workspaceMountOf } from './container/workspace-mount.ts';
export type { GpuAccess } from './gpu/access.ts';
export { missingBpftool } from './gpu/bpftool.ts';
export { cdiDevices, cdiNames } from './gpu/cdi.ts';
export { cellMemoryMb, findGpus, type Gpu, type GpuSelection } from './gpu/discovery.ts';
export { HostGpuAccess } from './gpu/host-access.ts';
export {
  askNvidia,
  type LeftOutGpu,
  leftOutText,
  NVIDIA_PLACES,
  type NvidiaPlaces,
  nvidiaDriver,
  nvidiaUsers,
  parkingDriver,
} from './gpu/nvidia.ts';
export { nvidiaPrograms } from './gpu/nvidia-health.ts';
export { failedTrial, recordTrial, withoutFailed } from './gpu/switched-off.ts';
export { accountPlace, findSetpriv } from './grants/account-place.ts';
export { checkedPlace } from './grants/checked-place.ts';
export { openUserGroups } from './grants/open-user-groups.ts';
export { recallHost } from './host-files.ts';
export {
  inheritedEnvironment,
  isReserved,
  ownVariables,
  withheldVariables,
} from './kernel/environment/environment.ts';
export { findKernelSpecs, type InstalledSpecs } from './kernel/environment/kernelspecs.ts';
export { prepareLaunch } from './kernel/environment/launch.ts';
export { findPython, pythonsBeside } from './kernel/environment/python.ts';
export { helperSource } from './kernel/injection.ts';
export { localPlace } from './kernel/local/local-place.ts';
export { KernelFactory } from './kernel/processes.ts';
export { removeTree } from './kernel/remove-tree.ts';
export { roomLibrary } from './kernel/room/library.ts';
export type { CellResult, KernelRuntime, RuntimeFactory } from './kernel/runtime.ts';
export { AGENT_LIMITS, type AgentLimits, GPU_LIMITS } from './limits.ts';
export { LogReader } from './links/log-reader.ts';
export { replicaOpener } from './replica/open.ts';
export { HostAccounts } from './setup/host-accounts.ts';
export { Setup } from './setup/setup.ts';
export { forgetVerdicts, hasFailed, NEVER_ENDED, verdictsOfSite } from './trial/verdicts.ts';
