/** The form for tracing a route. Its input goes into the URL, so that a trace can be shared. */
import { DEFAULT } from "../../api/exchanges";
import { Form } from "../../components/form";
import { Submit } from "../../components/submit";
import type { Values } from "../../hooks/form";
import { route, setQuery } from "../../state/router";
import { t } from "../../i18n";

export function TraceForm({ onAsk }: { onAsk: () => void }) {
  const texts = t.value.topology;
  const { via, exchange, key = "", headers = "" } = route.value.query;

  async function ask(values: Values) {
    setQuery(values);
    onAsk();
  }

  return (
    <details class="new" open={via !== undefined}>
      <summary>{texts.trace}</summary>
      <Form name="trace-route" class="card" label={texts.trace} onSubmit={ask}>
        <div class="fields">
          <label>{t.value.bindings.exchange}<input name="via" required defaultValue={via ?? exchange ?? DEFAULT} /></label>
          <label>{t.value.bindings.key}<input name="key" defaultValue={key} /></label>
          <label>{texts.headers}<textarea name="headers" rows={1} placeholder="customer=anna" defaultValue={headers} /></label>
        </div>
        <Submit action={texts.show} class="main">
          {via !== undefined && <button type="button" onClick={() => setQuery({ via: "", key: "", headers: "" })}>{texts.hide}</button>}
        </Submit>
      </Form>
    </details>
  );
}
