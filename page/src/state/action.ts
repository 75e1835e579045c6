/** A change that somebody asks for: one at a time, and with the reason if the node refuses it. */
import { useState } from "preact/hooks";
import { ApiError } from "../api/client";
import { reasonOf } from "../i18n/error-message";

export interface Deed {
  /** Why the last change was refused; empty: it was not. */
  error: string;
  /** The same for single parts of it, by their names. */
  fields: Readonly<Record<string, string>>;
  state: "idle" | "busy" | "done";
  /** Carry out a change. Returns whether it was done. */
  run: (change: () => Promise<unknown>) => Promise<boolean>;
  /** Somebody is mending a field: what was wrong with it is no longer true. */
  forget: (field: string) => void;
}

export function useDeed(): Deed {
  const [deed, setDeed] = useState<Omit<Deed, "run" | "forget">>({ error: "", fields: {}, state: "idle" });
  async function run(change: () => Promise<unknown>): Promise<boolean> {
    setDeed({ error: "", fields: {}, state: "busy" });
    try {
      await change();
      setDeed({ error: "", fields: {}, state: "done" });
      return true;
    } catch (refused) {
      const fields = refused instanceof ApiError ? refused.fields : {};
      setDeed({ error: reasonOf(refused as Error), fields, state: "idle" });
      return false;
    }
  }
  function forget(field: string) {
    const { [field]: wrong, ...others } = deed.fields;
    const error = Object.keys(others).length > 0 ? deed.error : "";
    if (wrong !== undefined) setDeed({ ...deed, error, fields: others });
  }
  return { ...deed, run, forget };
}

/** The fields of a form as texts. */
export function textsOf(event: SubmitEvent): Record<string, string> {
  event.preventDefault();
  const given = new FormData(event.currentTarget as HTMLFormElement);
  return Object.fromEntries([...given].map(([name, value]) => [name, String(value)]));
}
