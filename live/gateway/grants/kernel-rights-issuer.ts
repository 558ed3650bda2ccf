import { NbosError } from '../../../core/errors.ts';
import { isExtensionKernelId } from '../../protocol/api/extension-kernel-id.ts';
import type {
  DatasetSettings,
  GrantSettings,
} from '../../protocol/grants/account-and-dataset-settings.ts';
import type {
  Dataset,
  GrantRequest,
  KernelRightsAndSecrets,
  UnixAccount,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type {
  AgentHello,
  AgentNotification,
  GatewayNotification,
} from '../../protocol/wire/messages.ts';
import {
  containerSettingsOf,
  environmentsForHosts,
} from '../control/kernels/environment-kernelspecs.ts';
import { domainAliasOf, type UnixAccounts } from './unix-accounts.ts';
import type { UserSecretStore } from './user-secrets.ts';

/** The sources from which `KernelGrantIssuer` takes a kernel's account, container, data sets and secrets. */
export interface GrantIssuerDependencies {
  settings: () => GrantSettings;
  /** maps users to Unix accounts; undefined if all kernels run as one Unix user */
  accounts: UnixAccounts | undefined;
  secrets: UserSecretStore;
  gatewayUser?: KernelRightsAndSecrets['gatewayUser'];
  /** Maps a user name in a kernel's log to the user's current name. */
  ownerOf?: (user: string) => string;
}

/** Decides the account, container, data sets and secrets for each start of a kernel process. */
export class KernelGrantIssuer {
  readonly #parts: GrantIssuerDependencies;

  constructor(parts: GrantIssuerDependencies) {
    this.#parts = parts;
  }

  /**
   * The Unix account, container, data sets and secrets with which a user's kernel process starts.
   * @throws NbosError account-refused, spec-unknown
   */
  async of({
    user: named,
    spec,
    isEnvironment,
    kernel,
  }: GrantRequest): Promise<KernelRightsAndSecrets> {
    const { settings, accounts, secrets, gatewayUser, ownerOf } = this.#parts;
    const user = ownerOf?.(named) ?? named;
    const { environments = {}, datasets: all = {} } = settings();
    const environment = Object.hasOwn(environments, spec) ? environments[spec] : undefined;
    if (isEnvironment && environment === undefined)
      throw new NbosError(
        'spec-unknown',
        `the environment ${spec} is not offered any more`,
        'Choose another kernelspec, or have the operator put it back.',
      );
    const container = environment && containerSettingsOf(environment);
    const account = await accounts?.of(user);
    const datasets: Dataset[] = [];
    for (const [name, dataset] of Object.entries(all)) {
      const { path, writable, variable } = dataset;
      if (await this.#isFor(dataset, user, account))
        datasets.push({ name, path, writable, ...(variable && { variable }) });
    }
    return {
      ...(account ? { account } : gatewayUser && { gatewayUser }),
      ...(container && { container }),
      ...(datasets.length > 0 && { datasets }),
      ...(kernel !== undefined &&
        !isExtensionKernelId(kernel) && { secrets: secrets.valuesOf(user) }),
    };
  }

  async #isFor({ users, groups }: DatasetSettings, user: string, account: UnixAccount | undefined) {
    const names = [user, domainAliasOf(user, this.#parts.settings().accounts)];
    if (users === undefined && groups === undefined) return true;
    if (users?.some((name) => names.includes(name))) return true;
    for (const group of groups ?? [])
      if (account?.groups.includes((await this.#parts.accounts?.gidOf(group)) ?? -1)) return true;
    return false;
  }

  /**
   * Answers an agent that asks with which account, container, data sets and secrets to start a
   * kernel process. Never rejects: an error is returned as a refusal.
   */
  async answer({
    id,
    wish,
  }: Extract<AgentNotification, { t: 'want-grant' }>): Promise<
    Extract<GatewayNotification, { t: 'grant' }>
  > {
    try {
      return { t: 'grant', id, grant: await this.of(wish) };
    } catch (error) {
      const { message, hint = '' } = error as NbosError;
      return { t: 'grant', id, refusal: `${message}. ${hint}`.trim() };
    }
  }

  /** The notice that tells hosts which environments to pull and prewarm. */
  environments(): GatewayNotification {
    return {
      t: 'environments',
      all: environmentsForHosts(this.#parts.settings().environments ?? {}),
    };
  }

  /** Why a host cannot enforce the site's accounts, environments or data sets; '' if it can. */
  unfit({ grants }: AgentHello): string {
    const { accounts, environments = {}, datasets = {} } = this.#parts.settings();
    const isAsked = accounts || Object.keys({ ...environments, ...datasets }).length > 0;
    if (isAsked && grants === undefined)
      return 'its agent is too old for the accounts, environments or data sets of this site: upgrade it';
    if (accounts && grants !== 'any-account')
      return "kernels run as their users' accounts here, and its agent is not root: start it as root";
    return '';
  }
}
