/** One page of the messages that match the filters, with their selection. */
import { useState } from "preact/hooks";
import { browse, canChange, countMatches, type Filters, type QueueName } from "../../api/messages";
import { LoadStatus } from "../../components/load-status";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { MessageActions } from "./message-actions";
import { MessageRow } from "./message-row";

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

/** Every match is selected, also on later pages; `number` is their formatted count. */
interface All { number: string }

export function MessageList({ queue, isStream, filters, generation, mayMove, mayReschedule, onChange }: Props) {
  const texts = t.value.messages;
  const [from, setFrom] = useState("");
  const [selected, setSelected] = useState<ReadonlySet<string> | All>(new Set());
  const live = useLive((signal) => browse(queue, filters, from, signal), JSON.stringify([from, generation]), null);
  const messages = live.value?.messages ?? [];
  const isAll = "number" in selected;
  const selectedMessages = isAll ? [] : messages.filter((message) => selected.has(message.id));
  const { state = "" } = filters;

  async function selectAll(isChecked: boolean) {
    setSelected(isChecked ? { number: "…" } : new Set());
    if (!isChecked) return;
    const counted = await countMatches(queue, filters).catch(() => ({ count: 0, isAll: false }));
    const number = counted.isAll ? count(counted.count) : texts.moreThan(count(counted.count));
    setSelected((now) => ("number" in now ? { number } : now));
  }

  function select(id: string, isChecked: boolean) {
    const others = isAll ? [] : [...selected].filter((each) => each !== id);
    setSelected(new Set(isChecked ? [...others, id] : others));
  }

  function done() {
    setSelected(new Set());
    setFrom("");
    onChange();
  }

  return (
    <>
      <LoadStatus of={live} />
      {!isStream && messages.some(canChange) && (
        <label class="check">
          <input type="checkbox" checked={isAll} onChange={(event) => selectAll(event.currentTarget.checked)} />
          {texts.selectAll}
        </label>
      )}
      <MessageActions
        queue={queue}
        selection={isAll ? { filters } : { ids: selectedMessages.map((message) => message.id) }}
        number={isAll ? selected.number : selectedMessages.length > 0 ? count(selectedMessages.length) : ""}
        canMove={mayMove && (isAll ? state !== "delayed" : selectedMessages.some((message) => message.state === "ready"))}
        canReschedule={mayReschedule && (!isAll || state !== "")}
        onDone={done}
      />
      {live.value !== null && messages.length === 0 && <p class="hint">{texts.none}</p>}
      <ul class="plain messages">
        {messages.map((message) => (
          <MessageRow
            key={message.id}
            queue={queue}
            isStream={isStream}
            message={message}
            isSelected={canChange(message) && (isAll || selected.has(message.id))}
            onSelect={isAll ? null : select}
          />
        ))}
      </ul>
      {from !== "" && <button type="button" onClick={() => setFrom("")}>{texts.first}</button>}
      {live.value?.next != null && <button type="button" onClick={() => setFrom(live.value?.next ?? "")}>{texts.more}</button>}
    </>
  );
}
