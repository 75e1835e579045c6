/** The form that publishes to a topic. A message that it retains becomes the selected one. */
import { useEffect, useState } from "preact/hooks";
import { publishToTopic } from "../../api/mqtt";
import { formValues, useAction } from "../../hooks/action";
import { setQuery } from "../../state/router";
import { t } from "../../i18n";

export function PublishForm({ vhost, topic: selected, onDone }: { vhost: string; topic: string; onDone: () => void }) {
  const texts = t.value.mqtt;
  const action = useAction();
  const [topic, setTopic] = useState(selected);
  const [outcome, setOutcome] = useState<keyof typeof texts.outcomes>("sent");
  useEffect(() => { if (selected !== "") setTopic(selected); }, [selected]);

  function send(event: SubmitEvent) {
    const { payload = "", qos, retain } = formValues(event);
    const isRetained = retain !== undefined;
    void action.run(async () => {
      const { routed } = await publishToTopic(vhost, { topic, payload, qos: Number(qos), retain: isRetained });
      setOutcome(!isRetained ? (routed === false ? "unrouted" : "sent") : payload === "" ? "cleared" : "retained");
      if (isRetained) setQuery({ topic: payload === "" ? "" : topic });
      onDone();
    });
  }

  return (
    <section class="card" aria-labelledby="publish">
      <h2 id="publish">{texts.publish}</h2>
      <form class="publish" onSubmit={send}>
        <label>{texts.topic}<input name="topic" required autocomplete="off" value={topic} onInput={(event) => setTopic(event.currentTarget.value)} /></label>
        <label>{texts.payload}<textarea name="payload" rows={3} /></label>
        <div class="row">
          <button type="submit" class="main" disabled={action.state === "busy"}>{t.value.publish.publish}</button>
          <label>QoS <select name="qos"><option>0</option><option selected>1</option><option>2</option></select></label>
          <label class="check"><input type="checkbox" name="retain" />{texts.retain}</label>
        </div>
        <p role="alert" class="error">{action.error}</p>
        <p role="status">{action.state === "done" && texts.outcomes[outcome]}</p>
      </form>
    </section>
  );
}
