/** The state of a request that the user triggers: busy, done, or failed with an error. */
import { useState } from "preact/hooks";
import { ApiError } from "../api/client";
import { errorMessage } from "../i18n/error-message";

export interface Action {
  /** The last attempt's error, or empty. */
  error: string;
  /** Validation errors, by field name. */
  fields: Readonly<Record<string, string>>;
  state: "idle" | "busy" | "done";
  /** Resolves to whether the change succeeded; never rejects. */
  run: (change: () => Promise<unknown>) => Promise<boolean>;
  /** Call when the user edits a field. */
  clearFieldError: (field: string) => void;
  reset: () => void;
}

const IDLE = { error: "", fields: {}, state: "idle" } as const;

export function useAction(): Action {
  const [action, setAction] = useState<Omit<Action, "run" | "clearFieldError" | "reset">>(IDLE);
  async function run(change: () => Promise<unknown>): Promise<boolean> {
    setAction({ error: "", fields: {}, state: "busy" });
    try {
      await change();
      setAction({ error: "", fields: {}, state: "done" });
      return true;
    } catch (failure) {
      const fields = failure instanceof ApiError ? failure.fields : {};
      setAction({ error: errorMessage(failure as Error), fields, state: "idle" });
      return false;
    }
  }
  function clearFieldError(field: string) {
    const { [field]: fieldError, ...others } = action.fields;
    const error = Object.keys(others).length > 0 ? action.error : "";
    if (fieldError !== undefined) setAction({ ...action, error, fields: others });
  }
  return { ...action, run, clearFieldError, reset: () => setAction(IDLE) };
}

/** The submitted form's fields. Also prevents the browser's own submission. */
export function formValues(event: SubmitEvent): Record<string, string> {
  event.preventDefault();
  const form = new FormData(event.currentTarget as HTMLFormElement);
  return Object.fromEntries([...form].map(([name, value]) => [name, String(value)]));
}
