// All that the command line and the doctor use of the gateway. Its other files are private.

export { pageRoutes } from './api/page.ts';
export { Streams } from './api/stream.ts';
export { TAKE_GPUS } from './cells/on-demand.ts';
export { AccountProcesses } from './contents/accounts/processes.ts';
export { type Changeable, type GatewayOptions, liveConfig } from './gateway.ts';
export { gatewayAccount } from './grants/accounts.ts';
export { argvOf, containerOf, specsOf } from './grants/environments.ts';
export type { GrantOptions } from './grants/open-grants.ts';
export { SECRET_NAMES } from './grants/secret-names.ts';
export { HTTP_LIMITS } from './http/limits.ts';
export type { ApiContext, ApiEnvironment } from './http/responses.ts';
export { hostAllowed, isLoopback } from './http/secret-path.ts';
export type { JobRequest } from './jobs/record.ts';
export { KeptGateway } from './kept-gateway.ts';
export { readHints } from './kernels/hints.ts';
export type { KernelSpecs } from './kernels/service.ts';
export { findJupyterLab } from './lab/installation.ts';
export { EXTENSION_NAME, ownExtension } from './lab/own-extension.ts';
export { Leadership } from './leadership/leadership.ts';
export { GATEWAY_LIMITS } from './limits.ts';
export { OPENID_SETTINGS, type OpenIdSettings } from './openid/provider.ts';
export { Parts, partName, partsIn } from './record/parts.ts';
export { isIn, SHARED_FOLDER, type WorkspaceSettings } from './users/folders.ts';
export { pathSecret, usersIn } from './users/users.ts';
export type { WorkloadParts } from './workloads/open-workloads.ts';
