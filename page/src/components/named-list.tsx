/** In a dialog, all the things that an action is for. A long list scrolls. */
import { t } from "../i18n";

export function NamedList({ lines }: { lines: readonly string[] }) {
  return (
    <div class="named-list" tabIndex={0} role="group" aria-label={t.value.select.named}>
      <ul>{lines.map((line) => <li key={line}>{line}</li>)}</ul>
    </div>
  );
}
