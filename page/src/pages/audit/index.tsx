/** Who has changed what, newest first. */
import { ACTIONS, KINDS, loadAudit } from "../../api/audit";
import { AsOf } from "../../components/as-of";
import { FilterSelect } from "../../components/filter-select";
import { LoadStatus } from "../../components/load-status";
import { Search } from "../../components/search";
import { TimeField } from "../../components/time-field";
import { t } from "../../i18n";
import { timestamp } from "../../i18n/format";
import { useLive } from "../../hooks/live";
import { route, setQuery } from "../../state/router";
import { AuditRow, authorOf } from "./row";

const PAGE_COUNT = 50;
const NAMED_MAX = 5;
/** What the node calls the broker, in any language. */
const BROKER = "(broker)";

export function AuditPage() {
  const texts = t.value.audit;
  const { query } = route.value;
  // A search can read much of the log, so only the plain first page is kept up to date.
  const isPlain = Object.keys(query).every((name) => name === "last");
  const filters = Object.fromEntries(Object.entries(query).map(([name, value]) => [name, value === texts.broker ? BROKER : value]));
  const live = useLive((signal) => loadAudit(filters, PAGE_COUNT, signal), JSON.stringify(query), isPlain ? undefined : null);
  const page = live.value;
  const displaced = page?.displaced ?? [];
  const whose = displaced.slice(0, NAMED_MAX).map(authorOf).join(", ") + (displaced.length > NAMED_MAX ? ", …" : "");
  return (
    <>
      <h1>{texts.title}</h1>
      <LoadStatus of={live} />
      <div class="row audit-filters">
        <Search name="text" label={texts.search} isFirst />
        <Search name="actor" label={texts.user} />
        <FilterSelect name="kind" label={texts.kind} values={[["", texts.allKinds], ...KINDS.map((kind) => [kind, texts.kinds[kind]] as const)]} />
        <FilterSelect name="action" label={texts.action} values={[["", texts.allActions], ...ACTIONS.map((each) => [each, texts.actions[each]] as const)]} />
        <TimeField label={texts.until} value={Number(query["until_ms"]) || undefined} onChange={(atMs) => setQuery({ until_ms: String(atMs ?? ""), page: "" })} />
        <label class="check">
          <input
            type="checkbox"
            checked={query["temporary"] === "false"}
            onChange={(event) => setQuery({ temporary: event.currentTarget.checked ? "false" : "", page: "" })}
          />
          {texts.lasting}
        </label>
        {query["name"] && <button type="button" onClick={() => setQuery({ name: "", vhost: "", kind: "", page: "" })}>{texts.notOnly(query["name"])}</button>}
      </div>
      {!isPlain && <AsOf of={live} />}
      {page?.is_complete === false && <p class="stale">{texts.incomplete}</p>}
      {displaced.length > 0 && <p class="hint">{texts.displaced(whose, timestamp(Math.max(...displaced.map((each) => each.until_ms))))}</p>}
      {page !== null && (
        <section class="card" aria-label={texts.title}>
          {page.items.length === 0 && <p class="hint">{page.next === null ? texts.none : texts.noneYet}</p>}
          <ol class="plain audit">{page.items.map((record) => <AuditRow key={record.id} record={record} />)}</ol>
        </section>
      )}
      <div class="row">
        {query["page"] && <button type="button" onClick={() => setQuery({ page: "" })}>{texts.newest}</button>}
        {page?.next != null && <button type="button" onClick={() => setQuery({ page: page.next ?? "" })}>{texts.older}</button>}
      </div>
    </>
  );
}
