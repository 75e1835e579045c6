/** What a policy or an argument can set: which kind of value, and for what. `make reference` writes settings.json from the rows of queue arguments. */
import type { PolicyKind } from "../../../api/policies";
import type { Texts } from "../../../i18n/en";
import settingsJson from "./settings.json";

/** "change": of an argument of a running queue. */
type Way = PolicyKind | "declaration" | "change";

export interface Setting {
  key: keyof Texts["admin"]["policies"]["settings"];
  kind: "count" | "bytes" | "ms" | "age" | "rate" | "text" | "exchange" | "choice" | "boolean";
  for: ("queues" | "streams" | "exchanges")[];
  setBy: Way[];
  choices?: string[];
}

export const SETTINGS = settingsJson as Setting[];
/** By `apply-to`. Any other is a type of queue. */
const TARGETS: Record<string, Setting["for"]> = {
  all: ["queues", "streams", "exchanges"], queues: ["queues", "streams"], streams: ["streams"], exchanges: ["exchanges"],
};
export type SettingGroup = keyof Texts["admin"]["policies"]["groups"];
/** The sections of a form, in their order. A key that none of them names is in "other". */
const GROUPS: Record<SettingGroup, Setting["key"][]> = {
  limits: ["max-length", "max-length-bytes", "overflow", "message-ttl", "expires", "max-age"],
  deadLetters: ["dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy"],
  rates: ["delivery-rate", "max-unacked", "fair-by", "key-delivery-rate", "key-max-unacked"],
  retries: ["delivery-limit", "unlimited-returns", "delayed-retry-type", "delayed-retry-min", "delayed-retry-max"],
  order: ["order-by", "max-priority", "quorum-priorities", "single-active-consumer"],
  duplicates: ["dedup-window", "dedup-max", "dedup-by", "message-deduplication", "unique-until"],
  replay: ["retain-acked", "retain-acked-bytes"],
  consumers: ["consumer-timeout", "consumer-timeout-action", "consumer-disconnected-timeout", "stuck-after"],
  federation: ["federation-upstream", "federation-upstream-set", "federation-upstream-pattern"],
  other: [],
};

/** Whether the key takes a duration, a size or a rate. */
export function takesUnit(key: string): boolean {
  return SETTINGS.some((each) => each.key === key && ["bytes", "ms", "age", "rate"].includes(each.kind));
}

/** The settings that can be set in this way, and have an effect on what `applyTo` names. */
export function settingsFor(way: Way, applyTo: string): Setting[] {
  const targets = TARGETS[applyTo] ?? ["queues"];
  return SETTINGS.filter((each) => each.setBy.includes(way) && targets.some((target) => each.for.includes(target)));
}

/** The groups that have some of these settings. */
export function grouped(settings: readonly Setting[]): [SettingGroup, Setting[]][] {
  const groups = Object.keys(GROUPS) as SettingGroup[];
  const groupOf = ({ key }: Setting) => groups.find((group) => GROUPS[group].includes(key)) ?? "other";
  return groups
    .map((group): [SettingGroup, Setting[]] => [group, settings.filter((each) => groupOf(each) === group)])
    .filter(([, members]) => members.length > 0);
}
