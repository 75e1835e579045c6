/** Data that stays up to date. What is shown stays until newer data is there, and has its age. */
import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/client";
import { follow, signalFor } from "./subscriptions";

const EVERY_MS = 3000;

export interface Live<T> {
  /** null: nothing has come yet. */
  value: T | null;
  /** Why the last attempt has failed. */
  error: Error | null;
  /** When the value came, in ms since 1970. */
  at: number;
  /** Ask at once, for example after a change. */
  again: () => void;
}

/**
 * Call `load` at once, when the key changes, and whenever the stream of the node has told news.
 *
 * While the stream is broken, `load` asks every few seconds. Args: everyMs: ask so often, without the stream; null: never.
 */
export function useLive<T>(load: (signal: AbortSignal) => Promise<T>, key: string, everyMs?: number | null): Live<T> {
  const [state, setState] = useState<Omit<Live<T>, "again">>({ value: null, error: null, at: 0 });
  const [turn, setTurn] = useState(0);
  const newest = useRef(load);
  newest.current = load;
  useEffect(() => {
    const ended = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    let unfollow = () => {};
    /** Returns whether the node has answered. It may have refused, and the stream tells when it no longer does. */
    async function take(signal: AbortSignal): Promise<boolean> {
      try {
        const value = await newest.current(signal);
        if (!ended.signal.aborted) setState({ value, error: null, at: Date.now() });
        return true;
      } catch (error) {
        if (!ended.signal.aborted) setState((old) => ({ ...old, error: error as Error }));
        return error instanceof ApiError && error.status >= 400 && error.status < 500;
      }
    }
    async function next() {
      const signal = signalFor(ended.signal, false);
      const isAnswered = await take(signal);
      if (ended.signal.aborted || everyMs === null) return;
      if (everyMs === undefined && isAnswered) unfollow = follow(signal, () => take(signalFor(ended.signal, true)), later);
      else timer = setTimeout(next, everyMs ?? EVERY_MS);
    }
    function later(isUrgent: boolean) {
      timer = setTimeout(next, isUrgent ? 0 : EVERY_MS);
    }
    void next();
    return () => {
      ended.abort();
      unfollow();
      clearTimeout(timer);
    };
  }, [key, turn, everyMs]);
  const again = useCallback(() => setTurn((old) => old + 1), []);
  return { ...state, again };
}
