/** Whether a consumer makes progress. Only one that does not has a colour, and says why. */
import type { Consumer } from "../api/queues";
import { t } from "../i18n";
import { count, duration } from "../i18n/format";

const TONES = { stuck: "bad", slow: "warn", healthy: "", idle: "" };

export function ConsumerState({ consumer }: { consumer: Consumer }) {
  const { state } = consumer;
  return <><span class={`badge ${TONES[state]}`}>{t.value.consumers.states[state]}</span> <small class="hint">{reasonOf(consumer)}</small></>;
}

export function reasonOf({ state_reason: reason, without_progress_ms: ms, beyond_end: beyond }: Consumer): string {
  if (beyond) return t.value.streams.beyondEnd(count(beyond.offset), count(beyond.next_offset));
  return reason ? t.value.consumers.reasons[reason]?.(duration(ms)) ?? reason : "";
}

/** What its client calls itself, or else its address. */
export function clientOf({ client_name: name, channel_details: channel }: Consumer): string {
  return name ?? channel.connection_name;
}
