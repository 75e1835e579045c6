/** One change as a line, which expands to where it came from and what was there before. */
import type { AuditRecord } from "../../api/audit";
import { NodeLink } from "../../components/node-link";
import { Values } from "../../components/values";
import { t } from "../../i18n";
import { dateTime, timestamp } from "../../i18n/format";
import { escapeUnprintable } from "../../components/payload";

export function AuditRow({ record }: { record: AuditRecord }) {
  const texts = t.value.audit;
  const { before, after } = record;
  const origin = [
    [texts.time, dateTime(record.at_ms)], [texts.cause, record.cause], [t.value.connection.address, record.address],
    [t.value.mqtt.columns.protocol, record.protocol], [t.value.connections.columns.name, record.connection],
    [texts.names, record.names.join(", ")],
  ] as const;
  const fields = Object.keys({ ...before, ...after });
  const shown = (side: typeof before, field: string) => escapeUnprintable(JSON.stringify(side?.[field]) ?? "–");
  return (
    <li>
      <details>
        <summary>
          <span class="hint">{timestamp(record.at_ms)}</span>
          <strong>{authorOf(record)}</strong>
          <span>{escapeUnprintable(record.text)}</span>
        </summary>
        <Values of={origin.filter(([, value]) => value)}>
          {record.node && <div><dt>{t.value.nodes.name}</dt><dd><NodeLink name={record.node} /></dd></div>}
        </Values>
        {fields.length > 0 && (
          <table class="figures">
            <thead><tr><td />{before && <th>{texts.before}</th>}{after && <th>{texts.after}</th>}</tr></thead>
            <tbody>
              {fields.map((field) => (
                <tr key={field} class={before && after && shown(before, field) !== shown(after, field) ? "is-changed" : ""}>
                  <th scope="row">{field}</th>
                  {before && <td><code>{shown(before, field)}</code></td>}
                  {after && <td><code>{shown(after, field)}</code></td>}
                </tr>
              ))}
            </tbody>
          </table>
        )}
      </details>
    </li>
  );
}

export function authorOf({ user }: Pick<AuditRecord, "user">): string {
  return user ? escapeUnprintable(user) : t.value.audit.broker;
}
