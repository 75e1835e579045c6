/** Asks which way a message would take. The answer is in the address, so it can be sent to somebody. */
import { DEFAULT } from "../../api/exchanges";
import { address, filter } from "../../state/router";
import { textsOf } from "../../state/action";
import { t } from "../../i18n";

export function WayForm() {
  const texts = t.value.topology;
  const { via, exchange, key = "", headers = "" } = address.value.query;
  return (
    <details class="new" open={via !== undefined}>
      <summary>{texts.way}</summary>
      <form class="card" aria-label={texts.way} onSubmit={(event) => filter(textsOf(event))}>
        <div class="fields">
          <label>{t.value.bindings.exchange}<input name="via" required value={via ?? exchange ?? DEFAULT} /></label>
          <label>{t.value.bindings.key}<input name="key" value={key} /></label>
          <label>{texts.headers}<textarea name="headers" rows={1} placeholder="customer=anna" value={headers} /></label>
        </div>
        <div class="row">
          <button type="submit" class="main">{texts.show}</button>
          {via !== undefined && <button type="button" onClick={() => filter({ via: "", key: "", headers: "" })}>{texts.hide}</button>}
        </div>
      </form>
    </details>
  );
}
