/** What is bound to what in a virtual host, as a drawing, and the way that a message would take through it. */
import { useMemo } from "preact/hooks";
import { loadBindingsFile, loadTopology, loadWay, type Place } from "../../api/bindings";
import { DEFAULT } from "../../api/exchanges";
import { Export } from "../../components/export";
import { Freshness } from "../../components/load-status";
import { Search } from "../../components/search";
import { headersOf } from "../../components/publish/properties";
import { address, to } from "../../state/router";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { graphOf } from "./graph";
import { Outcome } from "./trace-result";
import { WayForm } from "./trace-form";

/** More lines than these nobody can follow, and the browser needs a second for them. */
const DRAWN_MAX = 150;

export function TopologyPage({ vhost }: { vhost: string }) {
  const texts = t.value.topology;
  const { query } = address.value;
  const { text, via, key = "", headers = "" } = query;
  const centre = centreOf(query);
  const wanted = { vhost, around: centre, text };
  const live = useLive(
    (signal) => loadTopology(wanted, DRAWN_MAX, signal),
    JSON.stringify([vhost, centre, text]),
    null,
  );
  const way = useLive(
    async (signal) => (via === undefined ? null : loadWay(vhost, via, key, headersOf(headers), signal)),
    JSON.stringify([vhost, via, key, headers]),
    null,
  );
  const drawing = useLive(() => import("./diagram"), "", null);
  const graph = useMemo(
    () => live.value && graphOf(live.value, way.value, centre),
    [live.value, way.value, JSON.stringify(centre)],
  );
  return (
    <>
      <h1>{texts.title}{vhost !== "/" && <small class="hint"> {vhost}</small>}</h1>
      <div class="row">
        <Search name="text" label={t.value.bindings.search} isFirst />
        {centre !== null && (
          <>
            <strong>{texts.around(centre.name)}</strong>
            <a href={to([`${centre.kind}s`, vhost, centre.name || DEFAULT])}>{texts.open}</a>
            <a href={to(["exchanges", vhost])}>{texts.all}</a>
          </>
        )}
        <Export name="bindings" load={(format) => loadBindingsFile(wanted, format)} />
      </div>
      <WayForm key={JSON.stringify([via, key, headers])} />
      {via !== undefined && <Freshness of={way} />}
      {way.value !== null && <Outcome vhost={vhost} way={way.value} />}
      <Freshness of={live} />
      <Freshness of={drawing} />
      {live.value?.is_cut && <p role="status">{texts.cut(count(DRAWN_MAX))}</p>}
      <section class="card" aria-label={texts.title}>
        {graph !== null && graph.nodes.size === 0 && <p class="hint">{texts.none}</p>}
        {graph !== null && graph.nodes.size > 0 && drawing.value !== null && <drawing.value.Drawing vhost={vhost} graph={graph} />}
        <p class="hint legend"><span class="exchange">{t.value.bindings.kinds.exchange}</span> <span class="queue">{t.value.bindings.kinds.queue}</span></p>
      </section>
    </>
  );
}

function centreOf({ exchange, queue }: Readonly<Record<string, string>>): Place | null {
  if (queue !== undefined) return { kind: "queue", name: queue };
  if (exchange !== undefined) return { kind: "exchange", name: exchange === DEFAULT ? "" : exchange };
  return null;
}
