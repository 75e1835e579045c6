/** The collapsed part of the publish form: exchange, routing key, headers and properties. */
import { t } from "../../i18n";
import { STRING_PROPERTIES } from "./properties";

export function AdvancedFields({ exchange, routingKey }: { exchange: string; routingKey: string }) {
  const texts = t.value.publish;
  return (
    <details class="new">
      <summary>{texts.more}</summary>
      <div class="fields">
        <label>{texts.exchange}<input name="exchange" defaultValue={exchange} placeholder={texts.usual} /></label>
        {routingKey !== "" && <label>{texts.routingKey}<input name="routing_key" defaultValue={routingKey} /></label>}
        <label class="whole">
          {texts.headers}
          <textarea name="headers" rows={2} placeholder={"customer=anna\nx-delay=60000"} />
        </label>
        {STRING_PROPERTIES.map((name) => <label key={name}>{name}<input name={name} /></label>)}
        <label>priority<input name="priority" type="number" min={0} max={255} /></label>
        <label class="check"><input name="persistent" type="checkbox" defaultChecked />{texts.persistent}</label>
      </div>
    </details>
  );
}
