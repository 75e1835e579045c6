/** What tells a message from its neighbours without opening it: its id, and why it is a dead letter. */
import { t } from "../i18n";
import { count, timestamp } from "../i18n/format";
import { deathOf, escapeUnprintable, idOf, type Properties } from "./payload";

export function MessageMarks({ properties }: { properties: Properties }) {
  const { messages: texts, reasons } = t.value;
  const [id, death] = [idOf(properties), deathOf(properties)];
  if (id === "" && death === null) return null;
  return (
    <span class="marks">
      {id !== "" && <b title={texts.id}>{escapeUnprintable(id)}</b>}
      {death !== null && (
        <span class="badge warn">
          {escapeUnprintable(texts.died(Object.hasOwn(reasons, death.reason) ? reasons[death.reason] ?? "" : death.reason, death.queue))}
          {death.count > 1 ? ` ×${count(death.count)}` : death.atMs !== null && `, ${timestamp(death.atMs)}`}
        </span>
      )}
    </span>
  );
}
