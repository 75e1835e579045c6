/** Why a queue's dead letters wait, and what lets them go. The node words the cause, as it does for alarms. */
import type { WaitingLetters } from "../../api/queues";
import { NodeText } from "../../components/node-text";
import { t } from "../../i18n";
import { count, duration } from "../../i18n/format";

/** `href` leads to the list of the letters. null: they cannot be browsed. */
export function WaitingLettersNotice({ waiting, href }: { waiting: WaitingLetters; href: string | null }) {
  const texts = t.value.books;
  return (
    <div class="alarms" role="status">
      {waiting.causes.map(({ reason, target, messages, oldest_at_ms, problem, remedy }) => (
        <div key={`${reason} ${target}`}>
          <strong>{texts.waitingLetters(count(messages), duration(Math.max(Date.now() - oldest_at_ms, 0)))}</strong>{" "}
          <NodeText text={`${problem.charAt(0).toUpperCase()}${problem.slice(1)}: ${remedy}.`} />
        </div>
      ))}
      {waiting.holds_up_publishers && <div><strong>{texts.publishersHeld}</strong></div>}
      {href !== null && <div><a href={href}>{texts.showWaitingLetters}</a></div>}
    </div>
  );
}
