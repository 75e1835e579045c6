/** One message of a live view as a line, which expands. */
import { useMemo, useState } from "preact/hooks";
import type { TappedMessage } from "../../api/tap";
import { t } from "../../i18n";
import { size, timeOfDay } from "../../i18n/format";
import { escapeUnprintable, formatPayload, propertiesOf } from "../payload";
import { Copy } from "../copy";
import { MessageMarks } from "../message-marks";
import { MessageValues } from "../message-values";

export function LiveMessage({ message, onOpen }: { message: TappedMessage; onOpen: () => void }) {
  const [isOpen, setOpen] = useState(false);
  const { kind, text, preview } = useMemo(() => formatPayload(message), [message]);
  const notes = [size(message.payload_bytes), message.qos !== undefined && `QoS ${message.qos}`, message.retain && t.value.live.retained];
  return (
    <li>
      <details onToggle={({ currentTarget: { open } }) => { setOpen(open); if (open) onOpen(); }}>
        <summary>
          <time>{timeOfDay(message.published_at_ms)}</time>
          <strong>{escapeUnprintable(message.topic ?? message.routing_key ?? "") || "–"}</strong>
          <code>
            {!message.routed && <><span class="badge warn">{t.value.live.unroutable}</span> </>}
            <MessageMarks properties={propertiesOf(message)} />{kind === "hex" ? `${t.value.messages.binary}: ${preview}` : preview}
          </code>
          <small>{notes.filter(Boolean).join(", ")}</small>
        </summary>
        {isOpen && (
          <>
            <div class="row">
              <strong>{kind}</strong> <Copy text={kind === "text" ? message.amqp10?.body ?? message.payload : text} />
              {message.truncated && t.value.live.cut}
            </div>
            <pre tabIndex={0}>{text}</pre>
            <MessageValues properties={propertiesOf(message)} />
          </>
        )}
      </details>
    </li>
  );
}
