/** What a search has found. Some of it can be selected, or all, to put it right. */
import { useState } from "preact/hooks";
import { browse, canChange, countFound, type Filters, type QueueName } from "../../api/messages";
import { Freshness } from "../../components/load-status";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { Deeds } from "./message-actions";
import { MessageRow } from "./message-row";

interface Props {
  queue: QueueName;
  filters: Filters;
  /** Look again when it changes. */
  turn: number;
  onChange: () => void;
}

/** All that the search finds, also on later pages; `number` says how many, as far as is known. */
interface All { number: string }

export function FoundMessages({ queue, filters, turn, onChange }: Props) {
  const texts = t.value.messages;
  const [from, setFrom] = useState("");
  const [selected, setSelected] = useState<ReadonlySet<string> | All>(new Set());
  const live = useLive((signal) => browse(queue, filters, from, signal), JSON.stringify([from, turn]), null);
  const found = live.value?.messages ?? [];
  const isAll = "number" in selected;
  const chosen = isAll ? [] : found.filter((message) => selected.has(message.id));
  const { state = "" } = filters;

  async function selectAll(isWanted: boolean) {
    setSelected(isWanted ? { number: "…" } : new Set());
    if (!isWanted) return;
    const counted = await countFound(queue, filters).catch(() => ({ count: 0, isAll: false }));
    const number = counted.isAll ? count(counted.count) : texts.moreThan(count(counted.count));
    setSelected((now) => ("number" in now ? { number } : now));
  }

  function select(id: string, isWanted: boolean) {
    const others = isAll ? [] : [...selected].filter((each) => each !== id);
    setSelected(new Set(isWanted ? [...others, id] : others));
  }

  function done() {
    setSelected(new Set());
    setFrom("");
    onChange();
  }

  return (
    <>
      <Freshness of={live} />
      {found.some(canChange) && (
        <label class="check">
          <input type="checkbox" checked={isAll} onChange={(event) => selectAll(event.currentTarget.checked)} />
          {texts.selectAll}
        </label>
      )}
      <Deeds
        queue={queue}
        choice={isAll ? { filters } : { ids: chosen.map((message) => message.id) }}
        number={isAll ? selected.number : chosen.length > 0 ? count(chosen.length) : ""}
        isReady={isAll ? state !== "delayed" : chosen.some((message) => message.state === "ready")}
        isTimed={!isAll || state !== ""}
        onDone={done}
      />
      {live.value !== null && found.length === 0 && <p class="hint">{texts.none}</p>}
      <ul class="plain messages">
        {found.map((message) => (
          <MessageRow
            key={message.id}
            queue={queue}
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
