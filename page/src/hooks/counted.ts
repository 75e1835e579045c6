/** A hook for what a dialog counts before it acts. */
import { useLive, type Live } from "./live";

/** Count once for each `input` but null. The value is null until the count for the present input has come. */
export function useCounted<Input, T>(input: Input | null, load: (input: Input, signal: AbortSignal) => Promise<T>): Live<T> {
  const key = JSON.stringify(input);
  const live = useLive(async (signal) => ({ key, counted: input === null ? null : await load(input, signal) }), key, null);
  return { ...live, value: live.value?.key === key && live.error === null ? live.value.counted : null };
}
