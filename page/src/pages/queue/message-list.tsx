/** One page of the messages that match the filters, below the tools that select them and turn the pages. */
import { useRef } from "preact/hooks";
import { sizeOf } from "../../api/message-changes";
import { canChange, type Filters, type QueueName } from "../../api/messages";
import { LoadStatus } from "../../components/load-status";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { MessageActions } from "./message-actions";
import { MessagePager } from "./message-pager";
import { useMessagePages } from "./message-pages";
import { MessageRow } from "./message-row";
import { useSelectedMessages } from "./message-selection";

interface Props {
  queue: QueueName;
  isStream: boolean;
  filters: Filters;
  /** The list reloads when this changes. */
  generation: number;
  mayMove: boolean;
  mayReschedule: boolean;
  onChange: () => void;
}

export function MessageList({ queue, isStream, filters, generation, mayMove, mayReschedule, onChange }: Props) {
  const texts = t.value.messages;
  const { live, shown, turn } = useMessagePages(queue, filters, generation);
  const { selection, isAll, counted, error, select, selectAll, clear } = useSelectedMessages(queue, filters, generation);
  const list = useRef<HTMLDivElement>(null);
  if (shown === null) return <LoadStatus of={live} />;
  const { messages, step, unreadable } = shown;
  const canSelect = !isStream && messages.some(({ state }) => state !== "retained");

  function turnAndScroll(to: "next" | number) {
    turn(to);
    if (list.current !== null && list.current.getBoundingClientRect().top < 0) list.current.scrollIntoView();
  }

  return (
    <div ref={list}>
      {live.error !== null && <LoadStatus of={live} />}
      <div class="message-tools">
        <div class="row">
          {canSelect && (
            <label class="check">
              <input type="checkbox" checked={isAll} onChange={() => (isAll ? clear() : selectAll(shown.until))} />
              {texts.selectAll}
            </label>
          )}
          <MessagePager shown={shown} onTurn={turnAndScroll} />
        </div>
        <p role="status">{counted !== null && texts.counting(count(counted))}</p>
        <p role="status">{step !== null && live.error === null && texts.searching(count(step), count(messages.length))}</p>
        <p role="alert" class="error">{error}</p>
        {sizeOf(selection) > 0 && (
          <MessageActions queue={queue} selection={selection} mayMove={mayMove} mayReschedule={mayReschedule} onDone={() => { clear(); onChange(); }} />
        )}
      </div>
      {unreadable > 0 && <p class="error">{texts.unreadable(count(unreadable))}</p>}
      {step === null && messages.length === 0 && <p class="hint">{shown.earlier.length > 0 ? texts.noMore : texts.none}</p>}
      <ul class="plain messages">
        {messages.map((message) => (
          <MessageRow
            key={message.id}
            queue={queue}
            isStream={isStream}
            message={message}
            isSelected={"ids" in selection ? selection.ids.has(message.id) : canChange(message)}
            onSelect={select}
          />
        ))}
      </ul>
    </div>
  );
}
