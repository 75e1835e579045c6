/** The state and the lifetime of a session, in words. */
import type { Session } from "../../api/mqtt";
import { t } from "../../i18n";
import { duration, timestamp } from "../../i18n/format";

const NEVER_EXPIRES_S = 0xffff_ffff;

export function stateOf({ connected, node, expires_at_ms: ends }: Session): string {
  const texts = t.value.mqtt;
  if (connected) return texts.connected(node ?? "?");
  return ends === null ? texts.disconnected : `${texts.disconnected}, ${texts.expires(timestamp(ends))}`;
}

export function lifetimeOf({ session_expiry_s: seconds }: Session): string {
  const texts = t.value.mqtt;
  if (seconds === 0) return texts.clean;
  return seconds === NEVER_EXPIRES_S ? texts.keptForever : texts.kept(duration(seconds * 1000));
}
