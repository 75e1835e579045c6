/** How many messages a form would affect. Give it a `key`, so that it never shows the number for an earlier input. */
import { count } from "../i18n/format";
import { useLive } from "../hooks/live";
import { LoadStatus } from "./load-status";

export function CountPreview({ load, text }: { load: (signal: AbortSignal) => Promise<number>; text: (n: string) => string }) {
  const live = useLive(load, "", null);
  return live.value === null ? <LoadStatus of={live} /> : <p role="status"><strong>{text(count(live.value))}</strong></p>;
}
