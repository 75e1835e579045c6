/** A hook for the selected messages of a queue. They stay selected while the user turns the pages. */
import { useEffect, useRef, useState } from "preact/hooks";
import { selectMatches, type MessageSelection } from "../../api/message-changes";
import type { Filters, QueueName } from "../../api/messages";
import { errorMessage } from "../../i18n/error-message";

interface State {
  selection: MessageSelection;
  /** "Select all" is ticked. */
  isAll: boolean;
  /** How many matches are found so far. null: they are not being counted. */
  counted: number | null;
  error: string;
}

export interface SelectedMessages extends State {
  /** null: single messages cannot be selected now. */
  select: ((id: string, isSelected: boolean) => void) | null;
  /** `until` is that of the page which the user sees. */
  selectAll: (until: string) => void;
  clear: () => void;
}

const NONE: State = { selection: { ids: new Set() }, isAll: false, counted: null, error: "" };

/** When `generation` changes, the list may show later messages, so a selection no longer counts as all of them. */
export function useSelectedMessages(queue: QueueName, filters: Filters, generation: number): SelectedMessages {
  const [state, setState] = useState(NONE);
  const counting = useRef<AbortController | null>(null);
  const { selection } = state;
  useEffect(() => () => {
    counting.current?.abort();
    setState((old) => ("ids" in old.selection ? { ...NONE, selection: old.selection } : NONE));
  }, [generation]);

  function clear() {
    counting.current?.abort();
    setState(NONE);
  }

  function selectAll(until: string) {
    const { signal } = (counting.current = new AbortController());
    const show = (next: Partial<State>) => signal.aborted || setState({ ...NONE, ...next });
    show({ isAll: true, counted: 0 });
    selectMatches(queue, filters, until, signal, (counted) => show({ isAll: true, counted })).then(
      (matches) => show({ isAll: true, selection: matches }),
      (failure) => show({ error: errorMessage(failure) }),
    );
  }

  function select(id: string, isSelected: boolean) {
    const ids = new Set("ids" in selection ? selection.ids : []);
    if (isSelected) ids.add(id);
    else ids.delete(id);
    setState({ ...NONE, selection: { ids } });
  }

  return { ...state, select: "ids" in selection && state.counted === null ? select : null, selectAll, clear };
}
