/** How long recent messages were in the queue, and at their consumer. */
import type { Latencies } from "../api/stats";
import { t } from "../i18n";
import { latency } from "../i18n/format";

const PLACES = ["time_in_queue", "time_at_consumer"] as const;
const PERCENTILES = ["p50_ms", "p90_ms", "p99_ms"] as const;

export function LatencyTable({ of }: { of: Latencies }) {
  const texts = t.value.latency;
  if (!PLACES.some((place) => of[place])) return <p class="hint">{texts.none}</p>;
  return (
    <table class="figures">
      <thead><tr><td />{PERCENTILES.map((each) => <th key={each} class="n">{texts[each]}</th>)}</tr></thead>
      <tbody>
        {PLACES.map((place) => (
          <tr key={place}>
            <th scope="row">{texts[place]}</th>
            {PERCENTILES.map((each) => <td key={each} class="n">{of[place] ? latency(of[place][each]) : "–"}</td>)}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
