/** A hook for long work of a node that the user can begin, such as a scrub. It watches, and polls while the work runs. */
import { useState } from "preact/hooks";
import { useLive, type Live } from "./live";

const RUNNING_INTERVAL_MS = 1000;

export interface Job<T> extends Live<T> {
  /** The last state in which the work was seen running. */
  lastRunning: T | null;
  /** Takes the answer to a request that begins the work. It stands until the next poll, so that no older state shows. */
  show: (answer: T) => void;
}

export function useJob<T>(load: (signal: AbortSignal) => Promise<T>, isRunning: (state: T) => boolean): Job<T> {
  const [answer, setAnswer] = useState<{ value: T; serial: number } | null>(null);
  const [lastRunning, setLastRunning] = useState<T | null>(null);
  const [isFast, setFast] = useState(false);
  const serial = answer?.serial ?? 0;

  function note(value: T): T {
    setFast(isRunning(value));
    if (isRunning(value)) setLastRunning(value);
    return value;
  }

  function show(value: T) {
    setLastRunning(null);
    setAnswer({ value: note(value), serial: serial + 1 });
  }

  const live = useLive(
    async (signal) => ({ value: note(await load(signal)), serial }),
    String(serial),
    isFast ? RUNNING_INTERVAL_MS : undefined,
  );
  const newest = live.value?.serial === serial ? live.value : answer;
  return { ...live, value: newest?.value ?? null, lastRunning, show };
}
