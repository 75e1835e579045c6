/** Publishes a message, and shows which queues took it. */
import { useState } from "preact/hooks";
import { publish, type Outcome } from "../../api/publish";
import { to } from "../../state/router";
import { t } from "../../i18n";
import { reasonOf } from "../../i18n/error-message";
import { propertiesOf } from "./properties";
import { More } from "./advanced";

interface Props {
  vhost: string;
  /** Where the message goes unless somebody writes another way. */
  exchange: string;
  /** Empty: it has to be written each time, so its field stands in front. */
  routingKey: string;
  onDone: () => void;
}

export function Publish({ vhost, exchange, routingKey, onDone }: Props) {
  const texts = t.value.publish;
  const [outcome, setOutcome] = useState<Outcome | null>(null);
  const [error, setError] = useState("");

  async function send(event: SubmitEvent) {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const given = new FormData(form);
    const file = given.get("file");
    try {
      const found = await publish({
        vhost,
        exchange: String(given.get("exchange")),
        routingKey: String(given.get("routing_key")),
        properties: propertiesOf(given),
        payload: file instanceof File && file.name !== "" ? file : new Blob([String(given.get("payload"))]),
      });
      setError(found.routed ? "" : texts.lost);
      setOutcome(found.routed ? found : null);
      if (found.routed) clear(form);
      onDone();
    } catch (refused) {
      setOutcome(null);
      setError(reasonOf(refused as Error));
    }
  }

  return (
    <form class="publish" onSubmit={send}>
      {routingKey === "" && <label>{texts.routingKey}<input name="routing_key" autocomplete="off" /></label>}
      <label>{routingKey === "" ? texts.message : texts.payload}<textarea name="payload" rows={3} /></label>
      <More exchange={exchange} routingKey={routingKey} />
      <div class="row">
        <button type="submit" class="main">{texts.publish}</button>
        <label>{texts.file} <input name="file" type="file" /></label>
      </div>
      <p role="alert" class="error">{error}</p>
      <p role="status">
        {outcome !== null && <>{outcome.queues === undefined ? texts.arrived : texts.taken} </>}
        {outcome?.queues?.map((name) => <a key={name} href={to(["queues", vhost, name])}>{name}</a>)}
      </p>
    </form>
  );
}

/** The next message often has the same headers and properties. */
function clear(form: HTMLFormElement) {
  for (const name of ["payload", "file"]) {
    const field = form.elements.namedItem(name);
    if (field instanceof HTMLInputElement || field instanceof HTMLTextAreaElement) field.value = "";
  }
}
