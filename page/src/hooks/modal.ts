/** The ref for a `dialog`, which is then modal for as long as it is rendered. */
import { useEffect, useRef } from "preact/hooks";
import { isExpired } from "../state/session";

export function useModal() {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);
  // A modal dialog would block the login form.
  useEffect(() => { if (isExpired.value) dialog.current?.close(); }, [isExpired.value]);
  return dialog;
}
