/** Declares a durable queue or a stream, and opens its page. */
import { useState } from "preact/hooks";
import { declareQueue } from "../../api/queues";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import { formValues, useAction } from "../../hooks/action";
import { VhostSelect } from "../../components/vhost-select";
import { SettingField } from "../admin/policies/setting-field";
import { definitionOf, settingsFor } from "../admin/policies/settings";

/** The arguments that the form offers, by their keys in a policy. */
const KEYS = { queue: ["order-by", "delivery-rate", "max-unacked", "fair-by", "message-deduplication", "unique-until", "retain-acked"], stream: ["max-age", "max-length-bytes"] };

export function NewQueue() {
  const texts = t.value.queues.new;
  const [type, setType] = useState<keyof typeof KEYS>("queue");
  const { error, run } = useAction();
  const vhosts = useAccess().vhosts("configure");
  const settings = settingsFor("policies", "queues").filter(({ key }) => KEYS[type].includes(key));

  async function create(event: SubmitEvent) {
    const { vhost = "", name = "", ...form } = formValues(event);
    const definition = definitionOf(settings, form, type === "stream" ? { "queue-type": type } : {});
    const args = Object.fromEntries(Object.entries(definition).map(([key, value]) => [`x-${key}`, value]));
    if (await run(() => declareQueue(vhost, name, args))) location.hash = linkTo(["queues", vhost, name]);
  }

  if (vhosts.length === 0) return null;
  return (
    <details class="new">
      <summary>{texts.title}</summary>
      <form class="card new-queue" onSubmit={create}>
        <div class="row">
          <label>{texts.name} <input name="name" required maxLength={255} /></label>
          <VhostSelect label={texts.vhost} vhosts={vhosts} />
          <label>
            {texts.type}{" "}
            <select value={type} onChange={(event) => setType(event.currentTarget.value as typeof type)}>
              {Object.entries(texts.types).map(([value, text]) => <option key={value} value={value}>{text}</option>)}
            </select>
          </label>
        </div>
        <p class="hint">{texts.optional}</p>
        <div class="columns">
          {settings.map((each) => <SettingField key={each.key} setting={each} prefix="x-" value="" error="" />)}
        </div>
        <div class="row">
          <button type="submit" class="main">{texts.make}</button>
          <p role="alert" class="error">{error}</p>
        </div>
      </form>
    </details>
  );
}
