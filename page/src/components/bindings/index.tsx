/** The bindings from and to an exchange or a queue: search, add and remove. */
import { loadBindingsFile, loadTopology, unbind, type Endpoint } from "../../api/bindings";
import { route, linkTo } from "../../state/router";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { Export } from "../export";
import { LoadStatus } from "../load-status";
import { Search } from "../search";
import { NewBinding } from "./new";
import { BindingsTable } from "./table";

const SHOWN_MAX = 100;

interface Props {
  vhost: string;
  of: Endpoint;
  /** The type of the exchange. */
  type?: string;
}

export function Bindings({ vhost, of, type }: Props) {
  const texts = t.value.bindings;
  const text = route.value.query["binding"] ?? "";
  // Loaded once, not watched: the node may have to scan 100,000 bindings.
  const search = { vhost, around: of, text };
  const live = useLive((signal) => loadTopology(search, SHOWN_MAX, signal), text, null);
  const topology = live.value;
  return (
    <section class="card" aria-labelledby="bindings">
      <div class="title">
        <h2 id="bindings">{texts.title}</h2>
        <Export name="bindings" load={(format) => loadBindingsFile(search, format)} />
        <a href={linkTo(["exchanges", vhost], { [of.kind]: of.name })}>{t.value.topology.link}</a>
      </div>
      <LoadStatus of={live} />
      {topology !== null && (
        <>
          {(topology.is_cut || text !== "") && (
            <div class="row">
              <Search name="binding" label={texts.search} isFirst={of.kind === "exchange"} />
              {topology.is_cut && <span>{texts.cut(count(SHOWN_MAX))}</span>}
            </div>
          )}
          <BindingsTable
            bindings={topology.bindings}
            of={of}
            onRemove={async (binding) => {
              await unbind(binding);
              live.reload();
            }}
          />
        </>
      )}
      <NewBinding vhost={vhost} of={of} type={type} onDone={live.reload} />
    </section>
  );
}
