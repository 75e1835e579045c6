/** A hook that pages through the messages which match some filters, in both directions. */
import { useState } from "preact/hooks";
import { PAGE_COUNT, search, SHOWN_BYTES_MAX, type Filters, type MessagePage, type QueueName } from "../../api/messages";
import { useLive, type Live } from "../../hooks/live";

/** Where a page begins: its cursor, and how many matches lie before it. */
interface Start {
  from: string;
  skipped: number;
}

export interface ShownPage extends MessagePage {
  start: Start;
  /** Those of the pages before it. The node's cursors lead only forward. */
  earlier: readonly Start[];
  /** The number of the request for which the search waits. null: it has ended. */
  step: number | null;
}

export interface MessagePages {
  live: Live<unknown>;
  /** null: nothing has come yet. */
  shown: ShownPage | null;
  /** Go to the next page, or to an earlier one by its index. */
  turn: (to: "next" | number) => void;
}

const FIRST: Start = { from: "", skipped: 0 };

/** It begins again at the first page when `generation` changes, and only then does it show later messages. */
export function useMessagePages(queue: QueueName, filters: Filters, generation: number): MessagePages {
  const beginning = { generation, start: FIRST, earlier: [] as readonly Start[], until: undefined as string | undefined };
  const [turned, setTurned] = useState(beginning);
  const [shown, setShown] = useState<ShownPage | null>(null);
  const { start, earlier, until } = turned.generation === generation ? turned : beginning;

  async function load(signal: AbortSignal): Promise<true> {
    let step = 1;
    for await (const page of search(queue, filters, { from: start.from, until, count: PAGE_COUNT, truncate: SHOWN_BYTES_MAX }, signal)) {
      const hasEnded = page.next === null || page.messages.length === PAGE_COUNT;
      step += 1;
      setShown({ ...page, start, earlier, step: hasEnded ? null : step });
    }
    return true;
  }

  function turn(to: "next" | number) {
    if (shown === null) return;
    const next = { from: shown.next ?? "", skipped: shown.start.skipped + shown.messages.length };
    const starts = to === "next" ? [...shown.earlier, shown.start, next] : shown.earlier.slice(0, to + 1);
    setTurned({ generation, start: starts.at(-1) ?? FIRST, earlier: starts.slice(0, -1), until: shown.until });
  }

  return { live: useLive(load, JSON.stringify([start.from, generation]), null), shown, turn };
}
