/** What a shrink or a scrub has done so far, as a sentence. */
import type { Scrub, Store } from "../../api/node";
import type { Texts } from "../../i18n/en";
import { count, percent, size, timestamp } from "../../i18n/format";

export interface Outcome {
  text: string;
  /** A CSS class. */
  tone: "" | "good" | "backlog" | "error";
}

/** A store can grow during a pass, so no pass is complete before it has ended. */
const SHARE_MAX = 0.99;

/** `wasRunning`: a node forgets a shrink when it restarts. null: there is nothing to tell. */
export function shrinkOutcome(store: Store, wasRunning: boolean, texts: Texts["node"]["disk"]): Outcome | null {
  const released = store.released_bytes ?? 0;
  if (store.shrink === "running") return { text: texts.running(size(released), size(released + (store.reclaimable_bytes ?? 0))), tone: "" };
  if (store.error !== null) return { text: texts.failed(store.error), tone: "error" };
  if (store.shrink === "idle") return wasRunning ? { text: texts.interrupted, tone: "error" } : null;
  return released > 0 ? { text: texts.done(size(released)), tone: "good" } : { text: texts.nothing, tone: "" };
}

export function scrubOutcome(scrub: Scrub, texts: Texts["node"]["scrub"]): Outcome {
  const { state, ended_ms: endedMs, checked_bytes: checked, found, unrepaired } = scrub;
  const damage = found === 0 ? "" : unrepaired === 0 ? texts.repaired(count(found)) : texts.unrepaired(count(found), count(unrepaired));
  const tone = unrepaired > 0 ? "error" : found > 0 ? "backlog" : "";
  const join = (...sentences: string[]) => sentences.filter(Boolean).join(" ");
  if (state === "failed") return { text: join(texts.failed(scrub.error ?? ""), damage), tone: "error" };
  if (state === "running") return { text: join(texts.running(percent(Math.min(checked / Math.max(scrub.total_bytes, 1), SHARE_MAX))), damage), tone };
  if (endedMs === null) return { text: join(texts.never, damage), tone };
  return { text: join(texts.ended(timestamp(endedMs), size(checked)), damage || texts.clean), tone: tone || "good" };
}
