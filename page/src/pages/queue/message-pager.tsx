/** Which of the matching messages are shown, and the buttons that lead to the others. */
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import type { MessagePages, ShownPage } from "./message-pages";

export function MessagePager({ shown, onTurn }: { shown: ShownPage; onTurn: MessagePages["turn"] }) {
  const { messages: texts, pager } = t.value;
  const { start: { skipped }, earlier, messages } = shown;
  const hasNext = shown.next !== null && shown.step === null;
  const hasOthers = hasNext || earlier.length > 0;
  return (
    <nav class="row" aria-label={pager.name}>
      {earlier.length > 1 && <button type="button" onClick={() => onTurn(0)}>{texts.first}</button>}
      {hasOthers && <button type="button" disabled={earlier.length === 0} onClick={() => onTurn(earlier.length - 1)}>{pager.before}</button>}
      {messages.length > 0 && <span>{texts.range(count(skipped + 1), count(skipped + messages.length))}</span>}
      {hasOthers && <button type="button" disabled={!hasNext} onClick={() => onTurn("next")}>{pager.after}</button>}
    </nav>
  );
}
