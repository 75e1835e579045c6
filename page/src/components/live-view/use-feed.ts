/** Polls a tap while the view is visible and not paused. Otherwise the nodes end the tap by themselves. */
import { useEffect, useState } from "preact/hooks";
import { ApiError } from "../../api/client";
import type { PollTap } from "../../api/tap";
import { EMPTY, withReading, type Feed } from "./feed";

const POLL_INTERVAL_MS = 1000;

export function useFeed(poll: PollTap, pattern: string, isPaused: boolean): { feed: Feed; error: Error | null; clear: () => void } {
  const [feed, setFeed] = useState(EMPTY);
  const [error, setError] = useState<Error | null>(null);
  useEffect(() => setFeed(EMPTY), [pattern]);
  useEffect(() => {
    if (isPaused) return undefined;
    const controller = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    async function next() {
      try {
        if (!document.hidden) {
          const reading = await poll(pattern, controller.signal);
          if (controller.signal.aborted) return;
          setFeed((old) => withReading(old, reading));
          setError(null);
        }
      } catch (failure) {
        if (controller.signal.aborted) return;
        setError(failure as Error);
        // A refusal would only be repeated, but a missing exchange may be declared again.
        if (failure instanceof ApiError && failure.status >= 400 && failure.status < 500 && failure.status !== 404) return;
      }
      timer = setTimeout(next, POLL_INTERVAL_MS);
    }
    void next();
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  }, [pattern, isPaused]);
  return { feed, error, clear: () => setFeed((old) => ({ ...old, entries: [], seen: 0 })) };
}
