/** The bindings of an exchange or a queue, in both directions. They can be searched, made and removed. */
import { loadBindingsFile, loadTopology, unbind, type Place } from "../../api/bindings";
import { address, to } from "../../state/router";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { Export } from "../export";
import { Freshness } from "../load-status";
import { Search } from "../search";
import { NewBinding } from "./new";
import { BindingsTable } from "./table";

const SHOWN_MAX = 100;

interface Props {
  vhost: string;
  of: Place;
  /** The type of the exchange. */
  type?: string;
}

export function Bindings({ vhost, of, type }: Props) {
  const texts = t.value.bindings;
  const text = address.value.query["binding"] ?? "";
  // Not again and again: the node may have to look at 100,000 bindings.
  const wanted = { vhost, around: of, text };
  const live = useLive((signal) => loadTopology(wanted, SHOWN_MAX, signal), text, null);
  const found = live.value;
  return (
    <section class="card" aria-labelledby="bindings">
      <div class="title">
        <h2 id="bindings">{texts.title}</h2>
        <Export name="bindings" load={(format) => loadBindingsFile(wanted, format)} />
        <a href={to(["exchanges", vhost], { [of.kind]: of.name })}>{t.value.topology.link}</a>
      </div>
      <Freshness of={live} />
      {found !== null && (
        <>
          {(found.is_cut || text !== "") && (
            <div class="row">
              <Search name="binding" label={texts.search} isFirst={of.kind === "exchange"} />
              {found.is_cut && <span>{texts.cut(count(SHOWN_MAX))}</span>}
            </div>
          )}
          <BindingsTable
            bindings={found.bindings}
            of={of}
            onRemove={async (binding) => {
              await unbind(binding);
              live.again();
            }}
          />
        </>
      )}
      <NewBinding vhost={vhost} of={of} type={type} onDone={live.again} />
    </section>
  );
}
