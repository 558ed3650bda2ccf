// All that the command line and the doctor use of the gateway. Its other files are private.

export {
  type Backup,
  countHeldJobs,
  createBackup,
  readBackup,
  readExternalFiles,
  restoreBackup,
  restoreExternalFiles,
  SECRETS_FILE,
  writeBackup,
} from './backup.ts';
export { needsLinkToHome } from './contents/accounts/new-home.ts';
export { AccountFileProcessPool } from './contents/accounts/process-pool.ts';
export { TAKE_GPUS_MODES } from './control/cells/on-demand-gpus.ts';
export {
  containerSettingsOf,
  environmentKernelSpecs,
  ipykernelArgvOf,
} from './control/kernels/environment-kernelspecs.ts';
export { parseSchedulingHints } from './control/kernels/scheduling-hints.ts';
export type { KernelSpecs } from './control/kernels/service-interface.ts';
export { type ChangeableSettings, type GatewayOptions, toLiveSchedulerConfig } from './gateway.ts';
export type { GrantOptions } from './grants/create-user-services.ts';
export { SECRET_NAMES_SCHEMA } from './grants/secret-name-history.ts';
export { gatewayAccount } from './grants/unix-accounts.ts';
export { HTTP_LIMITS } from './http/limits.ts';
export { listen, reservePrivilegedPort } from './http/listen.ts';
export { ONE_TIME_LINK_MINUTES, OneTimeAdminLink } from './http/one-time-link.ts';
export type { ApiContext, HonoRequestTypes } from './http/responses.ts';
export { isHostHeaderAllowed, isLoopback } from './http/secret-in-url-path.ts';
export type { JobRequest } from './jobs/job-record.ts';
export { LeaderElection } from './leadership/leader-election.ts';
export { GATEWAY_LIMITS } from './limits.ts';
export { JournalChunkReader, journalFileName, listJournalFiles } from './record/journal-files.ts';
export { RestartingGateway } from './restart-on-failure.ts';
export { dashboardRoutes } from './server/api/dashboard-routes.ts';
export { JournalStreams } from './server/api/journal-streams.ts';
export { findJupyterLab, readLabInstallation } from './server/lab/installation.ts';
export { EXTENSION_NAME, loadNbosExtension } from './server/lab/nbos-extension.ts';
export { OPENID_SETTINGS_SCHEMA, type OpenIdSettings } from './server/openid/client.ts';
export { stateFile } from './state-file.ts';
export { parseUserName, userNamesInClassList } from './users/class-list.ts';
export { AmbiguousColumnError, readClassTable } from './users/class-list-table.ts';
export { isInsideFolder, SHARED_FOLDER, type WorkspaceSettings } from './users/folders.ts';
export { assertValidUserName, lowerCaseUserName } from './users/names.ts';
export {
  pathSecretOfToken,
  refuseReservedName,
  userNamesInTokenFile,
} from './users/user-tokens.ts';
export type { WorkloadDependencies } from './workloads/create-workload-control.ts';
