/** Declares a durable queue or a stream, and opens its page. */
import { useState } from "preact/hooks";
import { queueDeclaration } from "../../api/queues";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import type { Values } from "../../hooks/form";
import { Form, type Submission } from "../../components/form";
import { NameField } from "../../components/name-field";
import { usePreview } from "../../components/preview";
import { SelectField } from "../../components/select-field";
import { Submit } from "../../components/submit";
import { definitionOf } from "../admin/policies/definition";
import { DefinitionFields } from "../admin/policies/definition-fields";
import { settingsFor } from "../admin/policies/settings";

/** The arguments that the form offers at first, by their keys in a policy. */
const USUAL_KEYS = ["max-length", "max-length-bytes", "overflow", "message-ttl", "max-age", "dead-letter-exchange", "dead-letter-routing-key"];

export function NewQueue() {
  const texts = t.value.queues.new;
  const [wasOpened, setOpened] = useState(false);
  const [type, setType] = useState("");
  const [offersAll, setOffersAll] = useState(false);
  const preview = usePreview();
  const vhosts = useAccess().vhosts("configure");
  const offered = settingsFor("declaration", type === "stream" ? "streams" : "classic_queues")
    .filter(({ key }) => (offersAll ? key !== "queue-type" : USUAL_KEYS.includes(key)));

  async function create(values: Values, submission: Submission) {
    const { vhost = "", name = "" } = values;
    const isMade = await preview.submit(queueDeclaration(vhost, name, definitionOf(values, {}, "x-")), submission);
    if (isMade) location.hash = linkTo(["queues", vhost, name]);
    return isMade;
  }

  if (vhosts.length === 0) return null;
  return (
    <details class="new" onToggle={() => setOpened(true)}>
      <summary>{texts.title}</summary>
      {wasOpened && (
        <Form name="new-queue" label={texts.title} class="card" onSubmit={create}>
          <div class="columns">
            <NameField label={texts.name} />
            <SelectField name="vhost" label={texts.vhost} choices={vhosts} />
            <SelectField
              name="x-queue-type"
              label={texts.type}
              choices={["", "quorum", "stream"] as const}
              textOf={(each) => texts.types[each || "queue"]}
              onInput={setType}
            />
          </div>
          <div class="row">
            <span class="hint">{texts.optional}</span>
            <label><input type="checkbox" checked={offersAll} onInput={() => setOffersAll(!offersAll)} /> {texts.all}</label>
          </div>
          <DefinitionFields offered={offered} prefix="x-" />
          <Submit action={texts.make} class="main" />
        </Form>
      )}
    </details>
  );
}
