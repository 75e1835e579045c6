/** The retained message of a topic, with its properties. */
import { deleteRetained, loadRetained, SHOWN_BYTES_MAX } from "../../api/mqtt";
import { ActionButton } from "../../components/action-button";
import { AsOf } from "../../components/as-of";
import { confirmCurrent } from "../../components/confirm-current";
import { Copy } from "../../components/copy";
import { LoadStatus } from "../../components/load-status";
import { MessageValues } from "../../components/message-values";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { quoted, size, timestamp } from "../../i18n/format";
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

  async function remove(onDone: () => void) {
    const name = quoted({ vhost, name: escapeUnprintable(topic) });
    const answer = await confirmCurrent({
      load: () => loadRetained(vhost, topic),
      questionFor: (found) => ({
        text: texts.deleteRetainedQuestion(name),
        action: texts.deleteRetained,
        details: <pre tabIndex={0}>{formatPayload(found).text}</pre>,
      }),
      takesMore: (now, before) => JSON.stringify(now) !== JSON.stringify(before),
    });
    if (answer === null) return false;
    await deleteRetained(vhost, topic);
    onDone();
    return texts.retainedDeleted(name);
  }

  return (
    <section class="card" aria-labelledby="topic">
      <h2 id="topic">{escapeUnprintable(topic)} <Copy text={topic} /></h2>
      <LoadStatus of={live} />
      <AsOf of={live} />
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
              <ActionButton name="delete-retained" class="danger" action={texts.deleteRetained} onAct={() => remove(onDeleted)} />
            </div>
          )}
        </>
      )}
    </section>
  );
}
