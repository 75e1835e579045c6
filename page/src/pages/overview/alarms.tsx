/** The active alarms, each with advice. */
import type { NodeRow } from "../../api/overview";
import { t } from "../../i18n";
import { timestamp } from "../../i18n/format";
import { mergeAlarms } from "./merge-alarms";

export function Alarms({ nodes }: { nodes: readonly NodeRow[] }) {
  const texts = t.value;
  const alarms = mergeAlarms(nodes, texts.alarms);
  if (alarms.length === 0) return <p class="good">{texts.overview.noAlarms}</p>;
  return (
    <section class="alarms" aria-labelledby="alarms">
      <h2 id="alarms">{texts.overview.alarms}</h2>
      <ul>
        {alarms.map(({ name, text, nodes: reporters, since_ms }) => (
          <li key={name + text}>
            {reporters.length > 0 && `${reporters.join(", ")}: `}<strong>{text}</strong>{" "}
            {since_ms !== null && `(${texts.overview.since(timestamp(since_ms))})`}
            {Object.hasOwn(texts.alarms.advice, name) && <p>{texts.alarms.advice[name]}</p>}
          </li>
        ))}
      </ul>
    </section>
  );
}
