/** The publish form. It shows the queues to which the message was routed. */
import { useState } from "preact/hooks";
import { publish, type Outcome } from "../../api/publish";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { errorMessage } from "../../i18n/error-message";
import { propertiesOf } from "./properties";
import { AdvancedFields } from "./advanced";

interface Props {
  vhost: string;
  /** The preset exchange. */
  exchange: string;
  /** The preset routing key. If empty, its field is shown outside the collapsed part. */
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
    const data = new FormData(form);
    const file = data.get("file");
    try {
      const result = await publish({
        vhost,
        exchange: String(data.get("exchange")),
        routingKey: String(data.get("routing_key")),
        properties: propertiesOf(data),
        payload: file instanceof File && file.name !== "" ? file : new Blob([String(data.get("payload"))]),
      });
      setError(result.routed ? "" : texts.lost);
      setOutcome(result.routed ? result : null);
      if (result.routed) clear(form);
      onDone();
    } catch (failure) {
      setOutcome(null);
      setError(errorMessage(failure as Error));
    }
  }

  return (
    <form class="publish" onSubmit={send}>
      {routingKey === "" && <label>{texts.routingKey}<input name="routing_key" autocomplete="off" /></label>}
      <label>{texts.payload}<textarea name="payload" rows={3} /></label>
      <AdvancedFields exchange={exchange} routingKey={routingKey} />
      <div class="row">
        <button type="submit" class="main">{texts.publish}</button>
        <label>{texts.file} <input name="file" type="file" /></label>
      </div>
      <p role="alert" class="error">{error}</p>
      <p role="status">
        {outcome !== null && <>{outcome.queues === undefined ? texts.arrived : texts.taken} </>}
        {outcome?.queues?.map((name) => <a key={name} href={linkTo(["queues", vhost, name])}>{name}</a>)}
      </p>
    </form>
  );
}

/** Clears only the body: the next message often has the same headers and properties. */
function clear(form: HTMLFormElement) {
  for (const name of ["payload", "file"]) {
    const field = form.elements.namedItem(name);
    if (field instanceof HTMLInputElement || field instanceof HTMLTextAreaElement) field.value = "";
  }
}
