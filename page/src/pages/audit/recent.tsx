/** The last few changes that match, as a card that leads to the audit log. */
import { loadAudit } from "../../api/audit";
import type { Filters } from "../../api/lists";
import { Card } from "../../components/card";
import { LoadStatus } from "../../components/load-status";
import { t } from "../../i18n";
import { timestamp } from "../../i18n/format";
import { useLive } from "../../hooks/live";
import { linkTo } from "../../state/router";
import { escapeUnprintable } from "../../components/payload";
import { authorOf } from "./row";

const COUNT = 4;
/** Finding a few that match can mean reading many that do not. */
const INTERVAL_MS = 10_000;

export function RecentChanges({ filters }: { filters: Filters }) {
  const texts = t.value.audit;
  const live = useLive((signal) => loadAudit(filters, COUNT, signal), "", INTERVAL_MS);
  const page = live.value;
  return (
    <Card title={texts.recent} more={[texts.title, linkTo(["audit"], filters["name"] ? filters : {})]}>
      <LoadStatus of={live} />
      {page?.items.length === 0 && <p class="hint">{texts.noneRecently}</p>}
      <ul class="plain short">
        {page?.items.map((record) => (
          <li key={record.id}>
            <span>
              <strong>{authorOf(record)}</strong>{" "}
              <a href={linkTo(["audit"], { kind: record.kind, vhost: record.vhost ?? "", name: record.name })}>{escapeUnprintable(record.text)}</a>
            </span>
            <span class="hint">{timestamp(record.at_ms)}</span>
          </li>
        ))}
      </ul>
    </Card>
  );
}
