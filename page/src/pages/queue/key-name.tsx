/** A key, which a client has chosen. Empty: that of messages without one. null: it cannot be read now. */
import { t } from "../../i18n";

export function KeyName({ name }: { name: string | null }) {
  return name ? <bdi>{name}</bdi> : <span class="badge">{name === null ? "?" : t.value.keys.noKey}</span>;
}
