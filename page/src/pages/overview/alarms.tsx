/** What needs attention, and what to do about it. */
import type { NodeRow } from "../../api/overview";
import { t } from "../../i18n";
import { when } from "../../i18n/format";
import { alarmsOf } from "./merge-alarms";

export function Alarms({ nodes }: { nodes: readonly NodeRow[] }) {
  const texts = t.value;
  const alarms = alarmsOf(nodes, texts.alarms);
  if (alarms.length === 0) return <p class="good">{texts.overview.noAlarms}</p>;
  return (
    <section class="alarms" aria-labelledby="alarms">
      <h2 id="alarms">{texts.overview.alarms}</h2>
      <ul>
        {alarms.map(({ name, text, nodes: tellers, since_ms }) => (
          <li key={name + text}>
            {tellers.length > 0 && `${tellers.join(", ")}: `}<strong>{text}</strong>{" "}
            {since_ms !== null && `(${texts.overview.since(when(since_ms))})`}
            {Object.hasOwn(texts.alarms.advice, name) && <p>{texts.alarms.advice[name]}</p>}
          </li>
        ))}
      </ul>
    </section>
  );
}
