/** Shows the outcome of the last action, at the bottom of the window. */
import { t } from "../i18n";
import { outcome } from "../state/outcome";

export function Outcome() {
  const shown = outcome.value;
  return (
    <div role="status">
      {shown !== null && (
        <div class="card outcome">
          <p class={shown.isFailure ? "error" : ""}>{shown.text}</p>
          <button type="button" onClick={() => { outcome.value = null; }}>{t.value.forms.dismiss}</button>
        </div>
      )}
    </div>
  );
}
