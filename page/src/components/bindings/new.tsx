/** The form that adds a binding. */
import { useState } from "preact/hooks";
import { bind, type Endpoint } from "../../api/bindings";
import type { Values } from "../../hooks/form";
import { t } from "../../i18n";
import { Form, type Submission } from "../form";
import { parseHeaders } from "../publish/properties";
import { Submit } from "../submit";

interface Props {
  vhost: string;
  of: Endpoint;
  type: string | undefined;
  /** Those that the user may use; at least one. */
  directions: readonly Direction[];
  onDone: () => void;
}

export type Direction = "toQueue" | "toExchange" | "fromExchange";

export function NewBinding({ vhost, of, type, directions, onDone }: Props) {
  const texts = t.value.bindings;
  const [direction, setDirection] = useState(directions[0]);
  // The type of another exchange is not known here.
  const source = direction === "fromExchange" ? undefined : type;

  async function create({ name = "", routing_key = "", arguments: lines = "" }: Values, { form }: Submission) {
    await bind(vhost, {
      source: direction === "fromExchange" ? name : of.name,
      destination: direction === "fromExchange" ? of.name : name,
      destination_type: direction === "fromExchange" ? of.kind : direction === "toQueue" ? "queue" : "exchange",
      routing_key,
      arguments: parseHeaders(lines),
    });
    form.reset();
    onDone();
  }

  return (
    <details class="new">
      <summary>{texts.new}</summary>
      <Form name="new-binding" label={texts.new} onSubmit={create}>
        <div class="fields">
          {of.kind === "exchange" && (
            <label>
              {texts.direction}
              <select value={direction} onChange={(event) => setDirection(event.currentTarget.value as Direction)}>
                {directions.map((each) => <option key={each} value={each}>{texts.directions[each]}</option>)}
              </select>
            </label>
          )}
          <label>{direction === "toQueue" ? texts.queue : texts.exchange}<input name="name" required maxLength={255} autocomplete="off" /></label>
          {source !== "headers" && (
            <label>{source === "x-consistent-hash" ? texts.weight : texts.key}<input name="routing_key" maxLength={255} autocomplete="off" /></label>
          )}
          {(source === undefined || source === "headers") && (
            <label class="whole">
              {texts.conditions}
              <textarea name="arguments" rows={2} placeholder={"x-match=all\ncustomer=anna"} />
            </label>
          )}
        </div>
        <Submit action={texts.make} />
      </Form>
    </details>
  );
}
