/** Lines over time. Their names show the values under the pointer, and a click on one hides its line. */
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { History } from "../../state/history";
import { clock } from "../../state/time-format";
import { rangeS } from "../../state/range";
import { isDark } from "../../state/theme";
import { t } from "../../i18n";
import { moment, perSecond } from "../../i18n/format";
import { HEIGHT, options, type Line } from "./options";

interface Props {
  title: string;
  history: History;
  lines: readonly Line[];
  /** Says why there is nothing before a time. Usually nobody has looked before. */
  begins?: (at: string) => string;
}

export function Chart({ title, history, lines, begins = t.value.overview.beginsHere }: Props) {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [hidden, setHidden] = useState<readonly number[]>([]);
  const [pointed, setPointed] = useState<number | null>(null);
  const columns = history.columns.value;
  const data = [columns[0] ?? [], ...lines.map((line) => columns[line.column] ?? [])] as uPlot.AlignedData;
  const names = lines.map((line) => line.name).join();
  const seconds = rangeS.value;

  useEffect(() => {
    const within = place.current;
    if (within === null) return;
    const made = new uPlot(options(within, lines, setPointed), data, within);
    plot.current = made;
    const watch = new ResizeObserver(() => made.setSize({ width: within.clientWidth, height: HEIGHT }));
    watch.observe(within);
    return () => {
      watch.disconnect();
      made.destroy();
    };
  }, [isDark(), clock.value, names, history]);
  useEffect(() => plot.current?.setData(data), [columns, seconds]);
  useEffect(() => {
    lines.forEach(({ column }, i) => plot.current?.setSeries(i + 1, { show: !hidden.includes(column) }));
  }, [hidden, isDark(), clock.value, names, history]);

  const at = pointed ?? data[0].length - 1;
  const first = data[0][0];
  return (
    <figure class="card">
      <figcaption>
        <h2>{title}</h2>
        <span class="hint">{pointed !== null && moment(1000 * (data[0][at] ?? 0))}</span>
      </figcaption>
      <div ref={place} class="chart" aria-hidden="true" />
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
              {name} <strong>{perSecond(columns[column]?.[at] ?? 0)}</strong>
            </button>
          );
        })}
      </div>
      {first !== undefined && first > Date.now() / 1000 - seconds && <p class="hint">{begins(moment(1000 * first))}</p>}
      {first === undefined && <p class="hint">{t.value.loading}</p>}
    </figure>
  );
}
