import type { Registry } from 'prom-client';
import type { ControlPlane } from '../control/control-plane.ts';
import { scalesToZero } from '../control/kernels/lifecycle/scale-to-zero.ts';
import { registerLabelledMetric, registerScrapedMetrics } from './scraped-metrics.ts';

const JOB_STATES = ['waiting', 'running', 'suspended'];
const RENTAL_STATES = ['starting', 'running', 'releasing'];

/** Registers the metrics of unfinished jobs, of absent hosts and of rented machines. */
export function registerJobAndHostMetrics(
  registry: Registry,
  { hosts, provisioning, drains, loop }: ControlPlane,
  jobs: () => readonly { state: string }[],
): void {
  registerLabelledMetric(registry, 'state', ['nbos_jobs', 'Unfinished jobs and terminals'], () =>
    countsOf(JOB_STATES, jobs()),
  );
  const absent = [
    'nbos_host_absent',
    "1 for a site's own host that this gateway has never heard",
  ] as const;
  registerLabelledMetric(registry, 'host', absent, () =>
    hosts
      .all()
      .filter(
        ({ id, isRevoked }) => !isRevoked && !drains.has(id) && !provisioning.rentals?.get(id),
      )
      .map(({ id, hello }) => [id, Number(hello === undefined)]),
  );
  const rentals = () =>
    hosts.all().flatMap(({ id, number }) => {
      const rental = provisioning.rentals?.get(id);
      return rental === undefined || rental.state === 'released' ? [] : [{ ...rental, number }];
    });
  registerLabelledMetric(
    registry,
    'state',
    ['nbos_rented_machines', 'Machines that the site pays for'],
    () => countsOf(RENTAL_STATES, rentals()),
  );
  const priceOf = ({ type, number }: { type?: string | undefined; number: number }): number => {
    const { hostTypes, hosts: used } = loop.core.state;
    const named = hostTypes.find(({ name }) => name === type);
    return (named ?? hostTypes[used[number]?.type ?? 0]!).pricePerHour;
  };
  const wanted = (): number => {
    const { state } = loop.core;
    const minHosts = provisioning.startsHosts && scalesToZero(state) ? 0 : 1;
    return Math.max(minHosts, state.up.length + state.pending.length);
  };
  registerScrapedMetrics(registry, [
    ['nbos_hosts_wanted', 'Hosts in service or asked for; 0 only on a site that is idle', wanted],
    [
      'nbos_rented_price_per_hour',
      'Hourly price of the rented machines, by hostTypes or hostPricePerHour',
      () => rentals().reduce((sum, rental) => sum + priceOf(rental), 0),
    ],
  ]);
}

function countsOf(states: readonly string[], all: readonly { state: string }[]) {
  return states.map((state) => [state, all.filter((each) => each.state === state).length] as const);
}
