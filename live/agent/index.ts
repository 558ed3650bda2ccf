// All that the command line and the doctor use of the agent. Its other files are private.

export { startAgent } from './agent.ts';
export type { Agent, OfferedResources, PeerListenAddress } from './agent-options.ts';
export { BrokenDriverGpuAccess, findGpusOrLastKnown } from './broken-gpu-driver.ts';
export { raiseAgentPriority } from './container/agent-priority.ts';
export {
  DEFAULT_IMAGE,
  findStockImage,
  KERNEL_ARGV,
  STOCK_IMAGES,
} from './container/container-constants.ts';
export { bindMountOf, containerCreateOptions } from './container/container-create-options.ts';
export { containerLogTail, demuxDockerLog } from './container/container-exit.ts';
export { chownToContainerUser } from './container/container-state-folder.ts';
export { datasetMountsOf } from './container/dataset-mounts.ts';
export { DEFAULT_DOCKER_SETTINGS, type DockerSettings } from './container/docker-settings.ts';
export {
  assertEngineUsable,
  type ContainerEngineClient,
  createEngineClient,
  engineErrorStatus,
} from './container/engine-client.ts';
export { createContainerKernelFactory } from './container/kernel-factory.ts';
export { allowsContainerTraffic, ensureIsolatedNetwork } from './container/network.ts';
export { parseContainerUser, workspaceMountOf } from './container/workspace-mount.ts';
export type { GpuAccessControl } from './gpu/access-control-types.ts';
export { whyNoBpftool } from './gpu/bpftool.ts';
export { cdiDevices, cdiNames } from './gpu/cdi.ts';
export {
  type DiscoveredGpu,
  findGpus,
  type GpuSelection,
  usableGpuMemoryMb,
} from './gpu/discovery.ts';
export { HostGpuAccess } from './gpu/host-gpu-access.ts';
export { listGpuProcesses } from './gpu/nvidia-health.ts';
export {
  DEFAULT_NVIDIA_QUERY_OPTIONS,
  gpuUuidsByPid,
  minParkingDriverVersion,
  type NvidiaQueryOptions,
  nvidiaDriverVersion,
  queryNvidiaSmi,
  type UnusableGpu,
  unusableGpuText,
} from './gpu/nvidia-smi.ts';
export {
  disableFailedOptions,
  readOptionFailureReason,
  recordGpuOptionResults,
} from './gpu/options-that-doctor-failed.ts';
export {
  forgetVerdicts,
  isFailedVerdict,
  UNFINISHED_TRIAL_REASON,
  verdictsOfSite,
} from './gpu-trials/stored-verdicts.ts';
export { createAccountLauncher, findSetpriv } from './grants/account-launcher.ts';
export { withFolderCheck } from './grants/folder-check-launcher.ts';
export { HostAccountChecker } from './grants/host-accounts.ts';
export { openUserCgroups } from './grants/open-user-cgroups.ts';
export { HostSetupService } from './grants/report-accounts-and-pythons.ts';
export { precreateDefaultPackageEnv } from './kernel/environment/build-kernel-launch.ts';
export {
  inheritedEnvironment,
  isReservedVariable,
  ownerEnvVarNames,
  withheldPasswordVarNames,
} from './kernel/environment/env-vars.ts';
export { findPython, probeWorkspaceVenvs } from './kernel/environment/find-python.ts';
export { findKernelSpecs, type InstalledSpecs } from './kernel/environment/kernelspecs.ts';
export { readHelperModuleSource } from './kernel/helper-injection.ts';
export { KernelFactory } from './kernel/kernel-factory.ts';
export { createLocalLauncher } from './kernel/local/local-launcher.ts';
export { loadLibcudaStandIn } from './kernel/memory-requests/libcuda-stand-in.ts';
export { removeTree } from './kernel/remove-folder-tree.ts';
export type { CellResult, KernelRuntime, RuntimeFactory } from './kernel/runtime.ts';
export { AGENT_GPU_DEFAULTS, AGENT_LIMITS, type AgentLimits } from './limits.ts';
export { AgentLogReader } from './links/log-reader.ts';
export { createReplicaOpener } from './replica/open.ts';
export { readAgentState } from './stored-agent-state.ts';
