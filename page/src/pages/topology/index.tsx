/** The binding graph of a vhost, and the route that a message would take through it. */
import { useMemo, useState } from "preact/hooks";
import { loadBindingsFile, loadTopology, type Endpoint } from "../../api/bindings";
import { DEFAULT } from "../../api/exchanges";
import { Export } from "../../components/export";
import { LoadStatus } from "../../components/load-status";
import { Search } from "../../components/search";
import { VhostChoice } from "../../components/vhost-choice";
import { route, linkTo } from "../../state/router";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { graphOf } from "./graph";
import { TraceResult } from "./trace-result";
import { TraceForm } from "./trace-form";
import { useTrace } from "./use-trace";

/** More edges are unreadable, and take a second to lay out. */
const DRAWN_MAX = 150;
/** A search looks through all bindings of the virtual host. */
const INTERVAL_MS = 5000;

export function TopologyPage({ vhost }: { vhost: string }) {
  const texts = t.value.topology;
  const { query } = route.value;
  const { text, via, key = "", headers = "" } = query;
  const centre = centreOf(query);
  const search = { vhost, around: centre, text };
  const [round, setRound] = useState(0);
  const live = useLive((signal) => loadTopology(search, DRAWN_MAX, signal), JSON.stringify([search, round]), INTERVAL_MS);
  const answer = useTrace(vhost, round, INTERVAL_MS);
  const trace = answer instanceof Error ? null : answer;
  const diagram = useLive(() => import("./diagram"), "", null);
  // By content: each poll brings new objects, and the layout is slow.
  const graph = useMemo(() => live.value && graphOf(live.value, trace, centre), [JSON.stringify([live.value, trace, centre])]);
  return (
    <>
      <h1>{texts.title}{vhost !== "/" && <small class="hint"> {vhost}</small>}</h1>
      <div class="row">
        <VhostChoice vhost={vhost} linkOf={(other) => linkTo(["exchanges", other])} />
        <Search name="text" label={t.value.bindings.search} isFirst />
        {centre !== null && (
          <>
            <strong>{texts.around(centre.name)}</strong>
            <a href={linkTo([`${centre.kind}s`, vhost, centre.name || DEFAULT])}>{texts.open}</a>
            <a href={linkTo(["exchanges", vhost])}>{texts.all}</a>
          </>
        )}
        <Export name="bindings" load={(format) => loadBindingsFile(search, format)} />
      </div>
      <TraceForm key={JSON.stringify([via, key, headers])} onAsk={() => setRound(round + 1)} />
      {via !== undefined && <TraceResult vhost={vhost} exchange={via} answer={answer} />}
      <LoadStatus of={live} />
      <LoadStatus of={diagram} />
      {live.value?.truncated && <p role="status">{texts.cut(count(DRAWN_MAX))}</p>}
      <section class="card" aria-label={texts.title}>
        {text !== undefined && graph?.edges.size === 0 && <p class="hint">{texts.noMatch}</p>}
        {text === undefined && graph?.nodes.size === 0 && <p class="hint">{texts.none}</p>}
        {graph !== null && graph.nodes.size > 0 && diagram.value !== null && <diagram.value.Diagram vhost={vhost} graph={graph} />}
        <p class="hint legend"><span class="exchange">{t.value.bindings.kinds.exchange}</span> <span class="queue">{t.value.bindings.kinds.queue}</span></p>
      </section>
    </>
  );
}

function centreOf({ exchange, queue }: Readonly<Record<string, string>>): Endpoint | null {
  if (queue !== undefined) return { kind: "queue", name: queue };
  if (exchange !== undefined) return { kind: "exchange", name: exchange === DEFAULT ? "" : exchange };
  return null;
}
