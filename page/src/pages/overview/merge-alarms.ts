/** Collects the alarms of all nodes. One that is the same on several nodes stands there once. */
import type { Alarm, NodeRow } from "../../api/overview";
import type { Texts } from "../../i18n/en";

export interface Found extends Omit<Alarm, "since_ms"> {
  /** Which nodes tell it. */
  nodes: string[];
  since_ms: number | null;
}

export function alarmsOf(nodes: readonly NodeRow[], texts: Texts["alarms"]): Found[] {
  const found = new Map<string, Found>();
  for (const node of nodes) {
    if (!node.running) {
      const text = texts.nodeDown(node.name);
      found.set(text, { name: "node_down", text, nodes: [], since_ms: null });
    }
    for (const { name, text, since_ms } of node.alarms ?? []) {
      const known = found.get(text);
      found.set(text, {
        name, text, nodes: [...(known?.nodes ?? []), node.name], since_ms: Math.min(known?.since_ms ?? since_ms, since_ms),
      });
    }
  }
  // What a node lacks is often the reason of all else.
  return [...found.values()].sort((a, b) => Number(b.name === "node_down") - Number(a.name === "node_down"));
}
