/** The form that publishes to a topic. A message that it retains becomes the selected one. */
import { useEffect, useState } from "preact/hooks";
import { publishToTopic } from "../../api/mqtt";
import { Form } from "../../components/form";
import { Submit } from "../../components/submit";
import type { Values } from "../../hooks/form";
import { setQuery } from "../../state/router";
import { t } from "../../i18n";

export function PublishForm({ vhost, topic: selected, onDone }: { vhost: string; topic: string; onDone: () => void }) {
  const texts = t.value.mqtt;
  const [topic, setTopic] = useState(selected);
  const [outcome, setOutcome] = useState<keyof typeof texts.outcomes>("sent");
  useEffect(() => { if (selected !== "") setTopic(selected); }, [selected]);

  async function send({ payload = "", qos, retain }: Values) {
    const isRetained = retain !== undefined;
    const { routed } = await publishToTopic(vhost, { topic, payload, qos: Number(qos), retain: isRetained });
    if (isRetained) {
      setOutcome(payload === "" ? "cleared" : "retained");
      setQuery({ topic: payload === "" ? "" : topic });
    } else {
      setOutcome(routed === false ? "unrouted" : "sent");
    }
    onDone();
  }

  return (
    <section class="card" aria-labelledby="publish">
      <h2 id="publish">{texts.publish}</h2>
      <Form name="mqtt-publish" class="publish" onSubmit={send}>
        <label>{texts.topic}<input name="topic" required autocomplete="off" value={topic} onInput={(event) => setTopic(event.currentTarget.value)} /></label>
        <label>{texts.payload}<textarea name="payload" rows={3} /></label>
        <Submit action={t.value.publish.publish} class="main" done={texts.outcomes[outcome]}>
          <label>QoS <select name="qos"><option>0</option><option selected>1</option><option>2</option></select></label>
          <label class="check"><input type="checkbox" name="retain" />{texts.retain}</label>
        </Submit>
      </Form>
    </section>
  );
}
