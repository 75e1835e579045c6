/** A hook for data that stays up to date. The old value remains visible until a new one arrives. */
import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/client";
import { trackedSignal } from "../api/response-cache";
import { subscribe } from "../api/subscriptions";

const POLL_INTERVAL_MS = 3000;

export interface Live<T> {
  /** null: nothing has come yet. */
  value: T | null;
  /** Why the last attempt has failed. */
  error: Error | null;
  /** When the value came, in ms since 1970. */
  at: number;
  /** Load again now, for example after a change. */
  reload: () => void;
}

/**
 * Call `load` on mount, when `key` changes, and after each round of the watch stream; poll while the stream is down.
 *
 * @param intervalMs poll at this interval instead of watching; null: load once, and again only if the node was unreachable.
 */
export function useLive<T>(load: (signal: AbortSignal) => Promise<T>, key: string, intervalMs?: number | null): Live<T> {
  const [state, setState] = useState<Omit<Live<T>, "reload">>({ value: null, error: null, at: 0 });
  const [generation, setGeneration] = useState(0);
  const latestLoad = useRef(load);
  latestLoad.current = load;
  useEffect(() => {
    const controller = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    let unsubscribe = () => {};
    /** Returns the HTTP status: 0 if the node was unreachable, null for an error that is not the API's. */
    async function attempt(signal: AbortSignal): Promise<number | null> {
      try {
        const value = await latestLoad.current(signal);
        if (!controller.signal.aborted) setState({ value, error: null, at: Date.now() });
        return 200;
      } catch (error) {
        if (!controller.signal.aborted) setState((old) => ({ ...old, error: error as Error }));
        return error instanceof ApiError ? error.status : null;
      }
    }
    async function refresh() {
      // Like the stream, polls rest while the tab is hidden.
      if (intervalMs && document.hidden) return scheduleRefresh(false);
      const signal = trackedSignal(controller.signal, false);
      const status = await attempt(signal);
      if (controller.signal.aborted || (intervalMs === null && status !== 0)) return;
      // A 4xx counts: the stream reports when it turns into a 200.
      const isAnswered = status !== null && status >= 200 && status < 500;
      if (intervalMs === undefined && isAnswered) unsubscribe = subscribe(signal, () => attempt(trackedSignal(controller.signal, true)), scheduleRefresh);
      else timer = setTimeout(refresh, intervalMs ?? POLL_INTERVAL_MS);
    }
    function scheduleRefresh(isUrgent: boolean) {
      timer = setTimeout(refresh, isUrgent ? 0 : POLL_INTERVAL_MS);
    }
    void refresh();
    return () => {
      controller.abort();
      unsubscribe();
      clearTimeout(timer);
    };
  }, [key, generation, intervalMs]);
  const reload = useCallback(() => setGeneration((old) => old + 1), []);
  return { ...state, reload };
}
