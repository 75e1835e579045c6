/** The publish form. It shows who has got the message. */
import { useState } from "preact/hooks";
import { publish, type Outcome } from "../../api/publish";
import type { Values } from "../../hooks/form";
import { t } from "../../i18n";
import { Form, type Submission } from "../form";
import { Receivers } from "../receivers";
import { Submit } from "../submit";
import { AdvancedFields } from "./advanced";
import { propertiesOf } from "./properties";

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

  async function send({ exchange = "", routing_key: routingKey = "", payload = "" }: Values, { form }: Submission) {
    setOutcome(null);
    const data = new FormData(form);
    const file = data.get("file");
    const body = file instanceof File && file.name !== "" ? file : new Blob([payload]);
    // Also after a refusal: some queues may have the message.
    const result = await publish({ vhost, exchange, routingKey, properties: propertiesOf(data), payload: body }).finally(onDone);
    if (!result.routed) throw new Error(texts.lost);
    setOutcome(result);
    clear(form);
  }

  const { queues = [], queue_count: queueCount = queues.length, mqtt_nodes: mqttNodes = [] } = outcome ?? {};
  const hasNames = queues.length + mqttNodes.length > 0;
  return (
    <Form name="publish" class="publish" onSubmit={send} onInput={() => setOutcome(null)}>
      {routingKey === "" && <label>{texts.routingKey}<input name="routing_key" autocomplete="off" /></label>}
      <label>{texts.payload}<textarea name="payload" rows={3} /></label>
      <AdvancedFields exchange={exchange} routingKey={routingKey} />
      <Submit action={texts.publish} class="main">
        <label>{texts.file} <input name="file" type="file" /></label>
      </Submit>
      <p role="status">
        {outcome !== null && !hasNames && texts.arrived}
        {hasNames && <>{texts.taken} <Receivers vhost={vhost} queues={queues} queueCount={queueCount} mqttNodes={mqttNodes} /></>}
      </p>
    </Form>
  );
}

/** Clears only the body: the next message often has the same headers and properties. */
function clear(form: HTMLFormElement) {
  for (const name of ["payload", "file"]) {
    const field = form.elements.namedItem(name);
    if (field instanceof HTMLInputElement || field instanceof HTMLTextAreaElement) field.value = "";
  }
}
