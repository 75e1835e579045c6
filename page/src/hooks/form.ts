/** What a form tells the fields and buttons in it. */
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { ApiError } from "../api/client";
import type { Action } from "./action";

/** By field name. A checkbox is present only if it is ticked. */
export type Values = Readonly<Record<string, string>>;

export const FormAction = createContext<Action | null>(null);

/** What the last submission has found wrong with a field, or empty. */
export function useFieldError(name: string): string {
  return useContext(FormAction)?.fields[name] ?? "";
}

/** An error to throw for input that the page itself refuses. Each text is shown at its field. */
export function invalidFields(fields: Readonly<Record<string, string>>): Error {
  return new ApiError(400, Object.values(fields).join(" "), fields);
}

export function valuesOf(form: HTMLFormElement): Values {
  return Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));
}

/** Tell the form around `element` that a button has changed its fields, as typing would. */
export function announceInput(element: Element): void {
  element.dispatchEvent(new Event("input", { bubbles: true }));
}
