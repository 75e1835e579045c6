/** The tabs of a queue's page: `#/queues/VHOST/NAME/TAB`. */
import { FILTERS } from "../../api/messages";
import type { Route } from "../../state/router";

export const TABS = ["overview", "messages", "bindings"] as const;
export type Tab = (typeof TABS)[number];

/** A URL without a tab, such as an old bookmark, opens the tab to which its filters belong. */
export function tabOf({ path: [, , , named], query }: Route): Tab {
  const implied = FILTERS.some((filter) => filter in query) ? "messages" : "binding" in query ? "bindings" : "overview";
  return TABS.find((tab) => tab === named) ?? implied;
}
