/** A time series chart. The legend shows the values under the pointer, and a click on it hides a line. */
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { History } from "../../state/history";
import { timeFormat } from "../../state/time-format";
import { rangeS } from "../../state/range";
import { isDark } from "../../state/theme";
import { t } from "../../i18n";
import { dateTime, formatRate } from "../../i18n/format";
import { HEIGHT, options, type Line } from "./options";

interface Props {
  title: string;
  history: History;
  lines: readonly Line[];
}

export function Chart({ title, history, lines }: Props) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [hidden, setHidden] = useState<readonly number[]>([]);
  const [hovered, setHovered] = useState<number | null>(null);
  const columns = history.columns.value;
  const data = [columns[0] ?? [], ...lines.map((line) => columns[line.column] ?? [])] as uPlot.AlignedData;
  const names = lines.map((line) => line.name).join();
  const seconds = rangeS.value;

  useEffect(() => {
    const within = container.current;
    if (within === null) return;
    const chart = new uPlot(options(within, lines, setHovered), data, within);
    plot.current = chart;
    const observer = new ResizeObserver(() => chart.setSize({ width: within.clientWidth, height: HEIGHT }));
    observer.observe(within);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [isDark(), timeFormat.value, names, history]);
  useEffect(() => plot.current?.setData(data), [columns, seconds]);
  useEffect(() => {
    lines.forEach(({ column }, i) => plot.current?.setSeries(i + 1, { show: !hidden.includes(column) }));
  }, [hidden, isDark(), timeFormat.value, names, history]);

  const at = hovered ?? data[0].length - 1;
  const first = data[0][0];
  return (
    <figure class="card">
      <figcaption>
        <h2>{title}</h2>
        <span class="hint">{hovered !== null && dateTime(1000 * (data[0][at] ?? 0))}</span>
      </figcaption>
      <div ref={container} class="chart" aria-hidden="true" />
      <div class="lines">
        {lines.map(({ name, column, colour }) => {
          const isShown = !hidden.includes(column);
          return (
            <button
              key={column}
              type="button"
              class={colour}
              aria-pressed={isShown}
              onClick={() => setHidden(isShown ? [...hidden, column] : hidden.filter((each) => each !== column))}
            >
              {name} <strong>{columns[column]?.[at] === null ? "?" : formatRate(columns[column]?.[at] ?? 0)}</strong>
            </button>
          );
        })}
      </div>
      {first !== undefined && first > Date.now() / 1000 - seconds && <p class="hint">{t.value.overview.begins(dateTime(1000 * first))}</p>}
      {first === undefined && <p class="hint">{t.value.loading}</p>}
    </figure>
  );
}
