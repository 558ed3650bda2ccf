export { type BarPanelData, type BarValue, barsFigure } from './bars.ts';
export { type CurvePanelData, type CurveValue, curvesFigure, isLogAxisClearer } from './curves.ts';
export { completionTimeFigure, delayFigure } from './distributions.ts';
export { distinctValueFormatter, durationLabel, formatThreeDigits } from './drawing/numbers.ts';
export {
  escapeMarkup,
  LEGEND_LINE_PX,
  legendLineSample,
  withFootnote,
} from './drawing/panel-layout.ts';
export type { PolicyDisplayNames, SeriesStyle } from './drawing/series-styles.ts';
export { darkModeCss } from './drawing/theme.ts';
export { type DrawnFigure, type DrawnFigures, drawFigures, type Figure } from './figure.ts';
export { frontierFigure, paretoFront } from './frontier.ts';
export { gpuHoursFigure, gpusOverTimeFigure } from './gpu-hours.ts';
export { costFigure, moneyFigure } from './money.ts';
export { overheadStepsFigure } from './overhead-steps.ts';
export { overviewFigure } from './overview.ts';
export type { RunPlotData, TimelineColumns } from './run-plot-data.ts';
export { subscriptionFigure } from './subscription-ratio.ts';
export { type TornadoRow, tornadoFigure } from './tornado.ts';
export { type WinnerMapCell, winnerMapFigure } from './winner-map.ts';
