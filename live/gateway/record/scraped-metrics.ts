import { Counter, Gauge, type Registry } from 'prom-client';

/** A Prometheus metric whose value is computed at each scrape. */
export type ScrapedMetric = readonly [name: string, help: string, value: () => number];

/** Registers metrics that are read at each scrape. Names ending in `_total` are counters. */
export function registerScrapedMetrics(
  registry: Registry,
  metrics: readonly ScrapedMetric[],
): void {
  for (const [name, help, value] of metrics)
    new (name.endsWith('_total') ? Counter : Gauge)({
      name,
      help,
      registers: [registry],
      collect(this: Counter | Gauge) {
        this.reset();
        this.inc(value());
      },
    });
}

/** Like `registerScrapedMetrics`, for a metric with one label. Values with the same label value are summed. */
export function registerLabelledMetric(
  registry: Registry,
  label: string,
  [name, help]: readonly [name: string, help: string],
  values: () => Iterable<readonly [string, number]>,
): void {
  new (name.endsWith('_total') ? Counter : Gauge)({
    name,
    help,
    registers: [registry],
    labelNames: [label],
    collect(this: Counter | Gauge) {
      this.reset();
      for (const [key, value] of values()) this.inc({ [label]: key }, value);
    },
  });
}
