/** A hook for data that stays up to date. The old value remains visible until a new one arrives. */
import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/client";
import { trackedSignal } from "../api/response-cache";
import { subscribe } from "../api/subscriptions";

const POLL_INTERVAL_MS = 3000;
/** A load that takes longer shows as late, long before its time limit ends it. */
const LATE_MS = 3000;
/** Of failures that may end by themselves: the node is unreachable, or lacks a quorum. */
const PASSING_STATUSES: readonly (number | null)[] = [0, 502, 503, 504];

export interface Live<T> {
  /** null: nothing has come yet. */
  value: T | null;
  /** Why the last attempt has failed. */
  error: Error | null;
  /** The present attempt takes long, so the value may be out of date. */
  isLate: boolean;
  /** When the value came, in ms since 1970. */
  at: number;
  /** Load again now, for example after a change. */
  reload: () => void;
}

/**
 * Call `load` on mount, when `key` changes, and after each round of the watch stream; poll while the stream is down.
 *
 * @param intervalMs poll at this interval instead of watching; null: load once, and again only if the node could not answer.
 */
export function useLive<T>(load: (signal: AbortSignal) => Promise<T>, key: string, intervalMs?: number | null): Live<T> {
  const [state, setState] = useState<Omit<Live<T>, "reload">>({ value: null, error: null, isLate: false, at: 0 });
  const [generation, setGeneration] = useState(0);
  const latestLoad = useRef(load);
  latestLoad.current = load;
  useEffect(() => {
    const controller = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    let unsubscribe = () => {};
    function update(news: Partial<typeof state>) {
      if (!controller.signal.aborted) setState((old) => ({ ...old, ...news }));
    }
    /** Returns the HTTP status: 0 if the node was unreachable, null for an error that is not the API's. */
    async function attempt(signal: AbortSignal): Promise<number | null> {
      const lateTimer = setTimeout(() => update({ isLate: true }), LATE_MS);
      try {
        update({ value: await latestLoad.current(signal), error: null, isLate: false, at: Date.now() });
        return 200;
      } catch (error) {
        update({ error: error as Error, isLate: false });
        return error instanceof ApiError ? error.status : null;
      } finally {
        clearTimeout(lateTimer);
      }
    }
    async function refresh() {
      // Like the stream, polls rest while the tab is hidden.
      if (intervalMs && document.hidden) return scheduleRefresh(false);
      const signal = trackedSignal(controller.signal, false);
      const status = await attempt(signal);
      if (controller.signal.aborted || (intervalMs === null && !PASSING_STATUSES.includes(status))) return;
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
