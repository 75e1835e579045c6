/** How many messages a form would affect, as `useCounted` has found. */
import { count } from "../i18n/format";
import { errorMessage } from "../i18n/error-message";
import type { Live } from "../hooks/live";
import { LoadStatus } from "./load-status";

export function CountPreview({ of, text }: { of: Live<{ count: number }>; text: (n: string) => string }) {
  if (of.error !== null) return <p role="alert" class="error">{errorMessage(of.error)}</p>;
  return of.value === null ? <LoadStatus of={of} /> : <p role="status"><strong>{text(count(of.value.count))}</strong></p>;
}
