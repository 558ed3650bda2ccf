import { GRAFANA_DASHBOARDS } from '../../../live/monitoring/dashboards.ts';
import { toGrafanaJson } from '../../../live/monitoring/panels.ts';

export interface Expression {
  /** dashboard and panel */
  where: string;
  expr: string;
}

interface Target {
  expr: string;
  datasource: { type: string };
}

/** What the panels ask a data source of this type. */
export function expressions(source: 'prometheus' | 'loki'): Expression[] {
  return GRAFANA_DASHBOARDS.flatMap((board) =>
    (toGrafanaJson(board).panels ?? []).flatMap((panel) => {
      if (!('targets' in panel)) return [];
      const targets = panel.targets as unknown as Target[];
      return targets
        .filter(({ datasource }) => datasource.type === source)
        .map(({ expr }) => ({ where: `${board.name}: ${panel.title}`, expr }));
    }),
  );
}

/** As Grafana asks for it when a minute is shown. */
export function filled(expr: string): string {
  return expr
    .replaceAll('$__range_s', '60')
    .replaceAll('$__range', '1m')
    .replaceAll('$__rate_interval', '1m')
    .replaceAll('$kernel', '');
}
