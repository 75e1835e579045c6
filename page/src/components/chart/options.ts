/** The options for uPlot. */
import uPlot from "uplot";
import { timeFormat } from "../../state/time-format";
import { rangeS } from "../../state/range";
import { formatRate, tick } from "../../i18n/format";

export interface Line {
  name: string;
  /** The number of the column in the history; 0 has the times. */
  column: number;
  colour: "a" | "b" | "c";
}

export const HEIGHT = 180;

/** `onHover` gets the index of the sample under the pointer. */
export function options(
  within: HTMLElement, lines: readonly Line[], onHover: (at: number | null) => void,
): uPlot.Options {
  const style = getComputedStyle(within);
  const colour = (name: string) => style.getPropertyValue(`--${name}`);
  const grid = { stroke: colour("chart-grid"), width: 1 };
  const axis = { stroke: colour("chart-text"), font: `12px ${style.fontFamily}`, grid, ticks: grid };
  return {
    width: within.clientWidth,
    height: HEIGHT,
    // So that an axis has whole hours and days, also in UTC.
    tzDate: (atS) => (timeFormat.value === "utc" ? uPlot.tzDate(new Date(1000 * atS), "UTC") : new Date(1000 * atS)),
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [(plot) => onHover(plot.cursor.idx ?? null)] },
    scales: {
      // The axis ends now even if the last sample is older, so charts move at every range.
      x: { range: () => [Date.now() / 1000 - rangeS.value, Date.now() / 1000] },
      y: { range: (_, _from, to) => [0, Math.max(to * 1.1, 1)] },
    },
    axes: [
      { ...axis, space: 90, values: (_, times) => times.map((time) => tick(1000 * time, rangeS.value)) },
      { ...axis, size: 60, values: (_, values) => values.map(formatRate) },
    ],
    series: [
      {},
      ...lines.map((line) => ({
        label: line.name,
        stroke: colour(`chart-${line.colour}`),
        width: 2,
        points: { show: false },
      })),
    ],
  };
}
