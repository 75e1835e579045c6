/** The bindings from and to an exchange or a queue: search, add and remove. */
import { loadBindingsFile, loadTopology, type Endpoint } from "../../api/bindings";
import { route, linkTo } from "../../state/router";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { Export } from "../export";
import { LoadStatus } from "../load-status";
import { Search } from "../search";
import { NewBinding, type Direction } from "./new";
import { BindingsTable } from "./table";
import { useAccess } from "../../hooks/access";

const SHOWN_MAX = 100;
/** A search is not watched, because the node may have to scan 100,000 bindings for it. */
const SEARCH_INTERVAL_MS = 15_000;

interface Props {
  vhost: string;
  of: Endpoint;
  /** The type of the exchange. */
  type?: string;
  isReadOnly?: boolean;
}

export function Bindings({ vhost, of, type, isReadOnly = false }: Props) {
  const texts = t.value.bindings;
  const text = route.value.query["binding"] ?? "";
  const search = { vhost, around: of, text };
  const live = useLive((signal) => loadTopology(search, SHOWN_MAX, signal), text, text === "" ? undefined : SEARCH_INTERVAL_MS);
  const topology = live.value;
  const names = [of.name, ...(topology?.bindings ?? []).flatMap(({ source, destination }) => [source, destination])];
  const access = useAccess(names.map((name) => ({ vhost, name })));
  const may = (action: "read" | "write", name: string) => !isReadOnly && access.may(action, { vhost, name });
  // Binding and unbinding need read on the source, and write on the destination.
  const directions: Direction[] = [];
  if (of.kind === "exchange" && may("read", of.name) && access.maySome("write", vhost)) directions.push("toQueue", "toExchange");
  if (may("write", of.name) && access.maySome("read", vhost)) directions.push("fromExchange");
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
          {(topology.truncated || text !== "") && (
            <div class="row">
              <Search name="binding" label={texts.search} isFirst />
              {topology.truncated && <span>{texts.cut(count(SHOWN_MAX))}</span>}
            </div>
          )}
          <BindingsTable
            bindings={topology.bindings}
            of={of}
            mayRemove={({ source, destination }) => may("read", source) && may("write", destination)}
            onRemoved={live.reload}
          />
        </>
      )}
      {directions.length > 0 && (
        <NewBinding key={directions.join()} vhost={vhost} of={of} type={type} directions={directions} onDone={live.reload} />
      )}
    </section>
  );
}
