/** The state of a request that the user triggers: busy, done, or failed with an error. It runs once at a time. */
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/client";
import { errorMessage } from "../i18n/error-message";
import { outcome } from "../state/outcome";

/** Resolves to false if nothing was done, such as after "Cancel". A string is shown as the outcome. */
export type Change = () => Promise<unknown>;

export interface Action {
  /** The last attempt's error, or empty. */
  error: string;
  /** Validation errors, by field name. */
  fields: Readonly<Record<string, string>>;
  state: "idle" | "busy" | "done";
  /** Resolves to whether the change was made; never rejects. It does nothing while another change runs. */
  run: (change: Change) => Promise<boolean>;
  /** Call when the user edits a field: what was said about the old input no longer holds. */
  noteInput: (field: string) => void;
}

type Status = Pick<Action, "error" | "fields" | "state">;
const IDLE: Status = { error: "", fields: {}, state: "idle" };

export function useAction(): Action {
  const [status, setStatus] = useState(IDLE);
  // Not `status`, which changes only with the next render.
  const life = useRef({ isRunning: false, isMounted: true }).current;
  useEffect(() => () => { life.isMounted = false; }, []);

  async function run(change: Change): Promise<boolean> {
    if (life.isRunning) return false;
    life.isRunning = true;
    outcome.value = null;
    setStatus({ ...IDLE, state: "busy" });
    try {
      const result = await change();
      if (typeof result === "string") outcome.value = { text: result, isFailure: false };
      setStatus(result === false ? IDLE : { ...IDLE, state: "done" });
      return result !== false;
    } catch (failure) {
      const error = errorMessage(failure as Error);
      if (!life.isMounted) outcome.value = { text: error, isFailure: true };
      setStatus({ error, fields: failure instanceof ApiError ? failure.fields : {}, state: "idle" });
      return false;
    } finally {
      life.isRunning = false;
    }
  }

  function noteInput(field: string) {
    if (life.isRunning) return;
    const { [field]: _edited, ...fields } = status.fields;
    setStatus(Object.keys(fields).length > 0 ? { ...status, fields } : IDLE);
  }

  return { ...status, run, noteInput };
}

/** Whether a click is the second one of a double click. A quick node has answered the first one by then. */
export function isRepeated(click: MouseEvent): boolean {
  return click.detail > 1;
}
