/** Makes a binding from or to an exchange, or to a queue. */
import { useState } from "preact/hooks";
import { bind, type Place } from "../../api/bindings";
import { textsOf, useDeed } from "../../state/action";
import { t } from "../../i18n";
import { headersOf } from "../publish/properties";

interface Props {
  vhost: string;
  of: Place;
  type: string | undefined;
  onDone: () => void;
}

const WAYS = ["toQueue", "toExchange", "fromExchange"] as const;
type Way = (typeof WAYS)[number];

export function NewBinding({ vhost, of, type, onDone }: Props) {
  const texts = t.value.bindings;
  const [way, setWay] = useState<Way>(of.kind === "queue" ? "fromExchange" : "toQueue");
  const { error, run } = useDeed();
  // The type of another exchange is not known here.
  const source = way === "fromExchange" ? undefined : type;

  async function make(event: SubmitEvent) {
    const form = event.currentTarget as HTMLFormElement;
    const { name = "", routing_key = "", arguments: lines = "" } = textsOf(event);
    const isMade = await run(() => bind(vhost, {
      source: way === "fromExchange" ? name : of.name,
      destination: way === "fromExchange" ? of.name : name,
      destination_type: way === "fromExchange" ? of.kind : way === "toQueue" ? "queue" : "exchange",
      routing_key,
      arguments: headersOf(lines),
    }));
    if (!isMade) return;
    form.reset();
    onDone();
  }

  return (
    <details class="new">
      <summary>{texts.new}</summary>
      <form aria-label={texts.new} onSubmit={make}>
        <div class="fields">
          {of.kind === "exchange" && (
            <label>
              {texts.way}
              <select value={way} onChange={(event) => setWay(event.currentTarget.value as Way)}>
                {WAYS.map((each) => <option key={each} value={each}>{texts.ways[each]}</option>)}
              </select>
            </label>
          )}
          <label>{way === "toQueue" ? texts.queue : texts.exchange}<input name="name" required maxLength={255} autocomplete="off" /></label>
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
        <button type="submit">{texts.make}</button>
        <p role="alert" class="error">{error}</p>
      </form>
    </details>
  );
}
