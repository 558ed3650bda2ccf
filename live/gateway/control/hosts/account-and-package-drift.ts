import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import type { HostDifference } from '../../../protocol/api/admin-types.ts';
import type {
  HostSetupReport,
  PythonSetup,
} from '../../../protocol/grants/host-accounts-and-pythons.ts';
import type { AgentConnections } from '../agent-connections.ts';
import type { HostRegistry, LiveHost } from './host-registry.ts';

const COMPARE_MS = 15_000;
const ANSWER_MS = 15_000;
const MAX_PACKAGES_NAMED = 5;

/** Asks the hosts for their accounts and packages, and says how each differs from the first. */
export class HostDriftChecker {
  readonly #hosts: HostRegistry;
  readonly #links: AgentConnections;
  readonly #setups = new Map<string, HostSetupReport>();
  readonly #timer = new PeriodicTimer(COMPARE_MS, () => void this.refresh()).unref();

  constructor(hosts: HostRegistry, links: AgentConnections) {
    this.#hosts = hosts;
    this.#links = links;
  }

  close(): void {
    this.#timer.stop();
  }

  /** Never rejects. A host that does not answer is left out of the comparison. */
  async refresh(): Promise<void> {
    if (this.#hosts.isOneServer) return;
    const asked = this.#heard().filter(({ hello }) => hello!.describesSetup);
    await Promise.all(
      asked.map(({ id }) =>
        this.#links.request(id, { t: 'describe-setup' }, ANSWER_MS).then(
          (setup) => this.#setups.set(id, setup),
          () => this.#setups.delete(id),
        ),
      ),
    );
  }

  of({ id }: LiveHost): HostDifference[] {
    const setup = this.#hosts.isHeard(id) ? this.#setups.get(id) : undefined;
    if (setup === undefined) return [];
    const first = this.#heard().find((each) => this.#setups.has(each.id))!.id;
    const theirs = this.#setups.get(first)!.pythons;
    return [
      ...setup.accounts.map(({ what, advice, isRefused }) => ({
        what: `${what}.`,
        advice,
        stopsWork: isRefused,
      })),
      ...setup.pythons.flatMap((python) => {
        const other = theirs.find(({ environment }) => environment === python.environment);
        return other === undefined ? [] : pythonDifference(id, python, first, other);
      }),
    ];
  }

  #heard(): LiveHost[] {
    return this.#hosts.all().filter(({ id }) => this.#hosts.isHeard(id));
  }
}

function pythonDifference(
  host: string,
  own: PythonSetup,
  first: string,
  other: PythonSetup,
): HostDifference[] {
  const isSameVersion = own.version === other.version;
  const facts = isSameVersion
    ? [onlyOn(first, other, own), onlyOn(host, own, other)].filter(Boolean)
    : [`${first} has ${other.version || 'none'}`, `${host} has ${own.version || 'none'}`];
  if (facts.length === 0) return [];
  const subject = isSameVersion ? 'packages' : 'versions';
  return [
    {
      what: `The ${subject} of ${own.path} differ between ${first} and ${host}: ${facts.join('; ')}.`,
      advice: `A cell may run on either. Mount that environment from ${first}, or install the same on both.`,
      stopsWork: false,
    },
  ];
}

function onlyOn(host: string, { packages }: PythonSetup, other: PythonSetup): string {
  const known = new Set(other.packages.map(normalized));
  const names = packages.filter((name) => !known.has(normalized(name))).sort();
  const more = names.length - MAX_PACKAGES_NAMED;
  const listed = names.slice(0, MAX_PACKAGES_NAMED).join(', ');
  return listed && `only ${host} has ${listed}${more > 0 ? ` and ${more} more` : ''}`;
}

/** Installers spell a package's directory differently, as in PyYAML and pyyaml. */
function normalized(name: string): string {
  return name.toLowerCase().replace(/[-_.]+/g, '_');
}
