/** Merges the alarms of all nodes: one that several nodes report is listed once, and so is all that dead nodes cause. */
import type { Alarm, ClusterOverview, NodeRow } from "../../api/overview";
import type { Texts } from "../../i18n/en";

export interface MergedAlarm extends Pick<Alarm, "name" | "text"> {
  /** The nodes that report it. */
  nodes: string[];
  since_ms: number | null;
}

/** null: the user may not see them. */
export function alarmsOf({ nodes, cluster }: ClusterOverview, texts: Texts["alarms"]): MergedAlarm[] | null {
  // A node that joins or leaves is unreachable for a moment.
  const isExpected = (node: string) => cluster?.members.some(({ name, state }) => name === node && state === "active");
  return nodes && mergeAlarms(nodes.filter(({ name, running }) => running || isExpected(name)), texts);
}

export function mergeAlarms(nodes: readonly NodeRow[], texts: Texts["alarms"]): MergedAlarm[] {
  const others = new Map<string, MergedAlarm>();
  const dead = new Set<string>();
  let outage: MergedAlarm | undefined;
  for (const node of nodes) {
    for (const { name, text, since_ms, down } of node.alarms ?? []) {
      for (const each of down) dead.add(each);
      // The first tells the cause and the remedy.
      if (down.length > 0) outage ??= { name, text, since_ms, nodes: name === "no_majority" ? [node.name] : [] };
      else {
        const previous = others.get(text);
        others.set(text, { name, text, nodes: [...(previous?.nodes ?? []), node.name], since_ms: Math.min(previous?.since_ms ?? since_ms, since_ms) });
      }
    }
  }
  // The nodes raise their alarm only after the time of a restart.
  const silent = nodes.filter(({ name, running }) => !running && !dead.has(name))
    .map(({ name }) => ({ name: "node_down", text: texts.nodeDown(name), nodes: [], since_ms: null }));
  return [...(outage ? [outage] : []), ...silent, ...others.values()];
}
