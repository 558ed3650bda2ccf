import type { Builder, Dataquery } from '@grafana/grafana-foundation-sdk/cog';
import { StackingConfigBuilder, StackingMode } from '@grafana/grafana-foundation-sdk/common';
import {
  DashboardBuilder,
  DashboardLinkBuilder,
  DashboardLinkType,
  DatasourceVariableBuilder,
  type Panel,
  TextBoxVariableBuilder,
} from '@grafana/grafana-foundation-sdk/dashboard';
import { PanelBuilder as Logs } from '@grafana/grafana-foundation-sdk/logs';
import { DataqueryBuilder as LokiQuery } from '@grafana/grafana-foundation-sdk/loki';
import {
  DataqueryBuilder as PrometheusQuery,
  PromQueryFormat,
} from '@grafana/grafana-foundation-sdk/prometheus';
import { PanelBuilder as Stat } from '@grafana/grafana-foundation-sdk/stat';
import { PanelBuilder as Table } from '@grafana/grafana-foundation-sdk/table';
import { PanelBuilder as Graph } from '@grafana/grafana-foundation-sdk/timeseries';

/**
 * This file has the builders of Grafana panels and dashboards. Data sources are dashboard
 * variables, so that a dashboard works in any Grafana that has a Prometheus and a Loki source.
 */

const PROMETHEUS = { type: 'prometheus', uid: `\${prometheus}` };
const LOKI = { type: 'loki', uid: `\${loki}` };
const [WHOLE, THIRD, SIXTH] = [24, 8, 4];
const [HIGH, LOW] = [8, 4];

/** A PromQL expression, and Grafana's template for the names of its lines. */
export type PromQuery = readonly [expr: string, legend: string];

/** The title, help text and unit of a Grafana panel. */
export interface PanelInfo {
  title: string;
  /** help text that explains the panel to a first-time viewer */
  description: string;
  /** a Grafana unit: s, bytes, percentunit, …; plain numbers by default */
  unit?: string;
}

/** A panel that draws each expression as a line over time. */
export function graphPanel(
  { title, description, unit = 'short' }: PanelInfo,
  ...lines: PromQuery[]
) {
  const panel = new Graph().title(title).description(description).unit(unit).min(0);
  for (const [at, [expr, legend]] of lines.entries()) {
    const query = new PrometheusQuery().expr(expr).legendFormat(legend).refId('ABCDEF'[at]!);
    panel.withTarget(query.datasource(PROMETHEUS));
  }
  return panel.datasource(PROMETHEUS).fillOpacity(8).span(THIRD).height(HIGH);
}

/** A panel that draws the expressions as areas on top of each other. */
export function stackedPanel(about: PanelInfo, ...lines: PromQuery[]) {
  return graphPanel(about, ...lines)
    .stacking(new StackingConfigBuilder().mode(StackingMode.Normal))
    .fillOpacity(60);
}

/** A panel that shows the current value of a PromQL expression as a single number. */
export function statPanel({ title, description, unit = 'short' }: PanelInfo, expr: string) {
  return new Stat()
    .title(title)
    .description(description)
    .unit(unit)
    .datasource(PROMETHEUS)
    .withTarget(new PrometheusQuery().refId('A').expr(expr).instant().datasource(PROMETHEUS))
    .span(SIXTH)
    .height(LOW);
}

/**
 * A table panel with a row per series: its labels, and its current value in a column named `value`.
 */
export function tablePanel(
  { title, description, unit = 'short' }: PanelInfo,
  expr: string,
  value: string,
) {
  const query = new PrometheusQuery().refId('A').expr(expr).instant().format(PromQueryFormat.Table);
  return tableOf({ title, description, unit }, query.datasource(PROMETHEUS), value);
}

/**
 * A table panel for a Loki query that counts log lines. Clicking a row copies the row's value in
 * the column `label` into the dashboard variable of the same name.
 */
export function logTablePanel(about: PanelInfo, expr: string, value: string, label: string) {
  const query = new LokiQuery().refId('A').expr(expr).queryType('instant').datasource(LOKI);
  const link = new DashboardLinkBuilder('Its lines')
    .type(DashboardLinkType.Link)
    .url(`/d/\${__dashboard.uid}?var-${label}=\${__data.fields.${label}}&\${__url_time_range}`);
  return tableOf(about, query, value).datasource(LOKI).dataLinks([link]);
}

function tableOf(
  { title, description, unit = 'short' }: PanelInfo,
  query: Builder<Dataquery>,
  value: string,
) {
  const organize = {
    excludeByName: { Time: true },
    renameByName: { 'Value #A': value, Value: value },
  };
  return new Table()
    .title(title)
    .description(description)
    .unit(unit)
    .datasource(PROMETHEUS)
    .withTarget(query)
    .withTransformation({ id: 'organize', options: organize })
    .span(THIRD)
    .height(HIGH);
}

/** A panel that lists the log lines matching a Loki query, newest first. */
export function logsPanel({ title, description }: PanelInfo, expr: string) {
  return new Logs()
    .title(title)
    .description(description)
    .datasource(LOKI)
    .withTarget(new LokiQuery().refId('A').expr(expr).datasource(LOKI))
    .showTime(true)
    .wrapLogMessage(true)
    .enableLogDetails(true)
    .span(WHOLE)
    .height(HIGH);
}

/**
 * The definition of one Grafana dashboard, which `toGrafanaJson` converts to Grafana's JSON model.
 */
export interface DashboardDefinition {
  /** the dashboard's file name without .json; its Grafana uid is "nbos-" plus this name */
  name: string;
  title: string;
  description: string;
  panels: readonly Builder<Panel>[];
  /** Grafana variables that the dashboard shows as text boxes, such as a kernel id to filter by */
  texts?: readonly { name: string; label: string }[];
}

/** The dashboard as Grafana reads it from a file. */
export function toGrafanaJson({
  name,
  title,
  description,
  panels,
  texts = [],
}: DashboardDefinition) {
  const board = new DashboardBuilder(`NotebookOS: ${title}`)
    .uid(`nbos-${name}`)
    .description(description)
    .tags(['notebookos'])
    .time({ from: 'now-6h', to: 'now' })
    .refresh('30s')
    .withVariable(new DatasourceVariableBuilder('prometheus').label('Metrics').type('prometheus'))
    .withVariable(new DatasourceVariableBuilder('loki').label('Logs').type('loki'))
    .link(
      new DashboardLinkBuilder('NotebookOS')
        .type(DashboardLinkType.Dashboards)
        .tags(['notebookos'])
        .keepTime(true),
    );
  for (const text of texts)
    board.withVariable(new TextBoxVariableBuilder(text.name).label(text.label).defaultValue(''));
  for (const panel of panels) board.withPanel(panel);
  return board.build();
}
