/** The form for tracing a route. Its input goes into the URL, so that a trace can be shared. */
import { DEFAULT } from "../../api/exchanges";
import { route, setQuery } from "../../state/router";
import { formValues } from "../../hooks/action";
import { t } from "../../i18n";

export function TraceForm() {
  const texts = t.value.topology;
  const { via, exchange, key = "", headers = "" } = route.value.query;
  return (
    <details class="new" open={via !== undefined}>
      <summary>{texts.trace}</summary>
      <form class="card" aria-label={texts.trace} onSubmit={(event) => setQuery(formValues(event))}>
        <div class="fields">
          <label>{t.value.bindings.exchange}<input name="via" required value={via ?? exchange ?? DEFAULT} /></label>
          <label>{t.value.bindings.key}<input name="key" value={key} /></label>
          <label>{texts.headers}<textarea name="headers" rows={1} placeholder="customer=anna" value={headers} /></label>
        </div>
        <div class="row">
          <button type="submit" class="main">{texts.show}</button>
          {via !== undefined && <button type="button" onClick={() => setQuery({ via: "", key: "", headers: "" })}>{texts.hide}</button>}
        </div>
      </form>
    </details>
  );
}
