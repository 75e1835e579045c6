/** One message as a line, which expands to its body, properties and headers. */
import { canChange, payloadOf, SHOWN_BYTES_MAX, type Message, type QueueName } from "../../api/messages";
import { Copy } from "../../components/copy";
import { Download } from "../../components/download";
import { MessageMarks } from "../../components/message-marks";
import { MessageValues } from "../../components/message-values";
import { t } from "../../i18n";
import { count, size, timestamp } from "../../i18n/format";
import { linkTo } from "../../state/router";
import { formatPayload, idOf, propertiesOf } from "../../components/payload";

interface Props {
  queue: QueueName;
  isStream: boolean;
  message: Message;
  isSelected: boolean;
  /** null: single messages cannot be selected now. */
  onSelect: ((id: string, isSelected: boolean) => void) | null;
}

const EXTENSIONS = { JSON: "json", text: "txt", hex: "bin" };

export function MessageRow({ queue, isStream, message, isSelected, onSelect }: Props) {
  const texts = t.value.messages;
  const { kind, text, ...formatted } = formatPayload(message);
  const properties = propertiesOf(message);
  const preview = kind === "hex" ? `${texts.binary}: ${formatted.preview}` : formatted.preview;
  const extension = EXTENSIONS[message.amqp10?.body === undefined ? kind : "hex"];  // a download stays encoded
  const id = idOf(properties);
  const isTruncated = message.payload_bytes > SHOWN_BYTES_MAX;
  return (
    <li>
      {isStream && <span class="offset" title={t.value.streams.offset}>{message.offset}</span>}
      {!isStream && message.state !== "retained" && (
        <input
          type="checkbox"
          aria-label={texts.select(preview)}
          checked={isSelected}
          disabled={onSelect === null || !(isSelected || canChange(message))}
          onChange={(event) => onSelect?.(message.id, event.currentTarget.checked)}
        />
      )}
      <details>
        <summary>
          <MessageMarks properties={properties} />
          <code>{preview}</code>
          <span class="hint">
            {describe(message, isStream)}
          </span>
        </summary>
        <div class="row">
          <strong>{kind}</strong> <Copy text={kind === "text" ? message.amqp10?.body ?? message.payload : text} />
          <Download name={`${queue[1]}-${message.id}.${extension}`} load={() => payloadOf(queue, message.id)} />
          {id !== "" && <a href={linkTo(["trace"], { id })}>{t.value.trace.link}</a>}
          {isTruncated && texts.cut}
        </div>
        <pre tabIndex={0}>{text}</pre>
        <MessageValues properties={{ exchange: message.exchange, routing_key: message.routing_key, ...properties }} />
      </details>
    </li>
  );
}

/** State, age and size in one line. */
function describe(message: Message, isStream: boolean): string {
  const came = timestamp(Date.now() - message.age_ms);
  if (message.state === "retained") return `${t.value[isStream ? "streams" : "replay"].came(came)}, ${size(message.payload_bytes)}`;
  const texts = t.value.messages;
  const { deliver_at_ms: due, held_since_ms: since, holder } = message;
  const state = texts.states[message.state];
  const parts = [
    holder?.consumer_tag === undefined ? state : `${state}: ${holder.consumer_tag}`,
    message.position !== undefined && texts.position(count(message.position)),
    due !== undefined && texts.due(timestamp(due)),
    since != null && texts.delivered(timestamp(since)),
    texts.came(came),
    size(message.payload_bytes),
    message.redelivered && texts.redelivered,
  ];
  return parts.filter((part) => part !== false).join(", ");
}
