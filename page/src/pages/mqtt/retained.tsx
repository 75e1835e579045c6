/** The retained message of a topic, with its properties. */
import { deleteRetained, loadRetained, SHOWN_BYTES_MAX } from "../../api/mqtt";
import { ConfirmButton } from "../../components/confirm-button";
import { Copy } from "../../components/copy";
import { LoadStatus } from "../../components/load-status";
import { MessageValues } from "../../components/message-values";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { size, timestamp } from "../../i18n/format";
import { escapeUnprintable, formatPayload } from "../../components/payload";

interface Props {
  vhost: string;
  topic: string;
  revision: number;
  /** null: the user may not delete it. */
  onDeleted: (() => void) | null;
}

export function RetainedMessage({ vhost, topic, revision, onDeleted }: Props) {
  const texts = t.value.mqtt;
  const live = useLive((signal) => loadRetained(vhost, topic, signal), String(revision), null);
  const message = live.value;
  const payload = message && formatPayload(message);
  return (
    <section class="card" aria-labelledby="topic">
      <h2 id="topic">{escapeUnprintable(topic)} <Copy text={topic} /></h2>
      <LoadStatus of={live} />
      {message !== null && payload !== null && (
        <>
          <p class="hint">
            {[
              payload.kind, size(message.payload_bytes), `QoS ${message.qos}`,
              message.expires_at_ms !== null && texts.expires(timestamp(message.expires_at_ms)),
              message.payload_bytes > SHOWN_BYTES_MAX && texts.cut(size(SHOWN_BYTES_MAX)),
            ].filter((part) => part !== false).join(", ")}
          </p>
          <pre tabIndex={0}>{payload.text}</pre>
          <MessageValues properties={message.properties} />
          {onDeleted !== null && (
            <div class="row">
              <ConfirmButton
                action={texts.deleteRetained}
                question={texts.deleteRetainedQuestion(escapeUnprintable(topic))}
                onConfirm={() => deleteRetained(vhost, topic).then(onDeleted)}
              />
            </div>
          )}
        </>
      )}
    </section>
  );
}
