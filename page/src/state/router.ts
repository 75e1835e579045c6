/**
 * The address says what is shown, with all filters: `#/queues/%2F/orders?text=cup`. So it can be sent to somebody.
 *
 * It stands behind the `#`, because the node serves one document. Nothing in it can make the page fail.
 */
import { signal } from "@preact/signals";

export interface Address {
  path: readonly string[];
  query: Readonly<Record<string, string>>;
}

export const address = signal(parse(location.hash));

addEventListener("hashchange", () => {
  address.value = parse(location.hash);
});

export function parse(hash: string): Address {
  const [path = "", query = ""] = hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  return {
    path: path.split("/").filter(Boolean).map(decoded),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

/** The address of a page. A part of the query that is empty is left out. The time of charts is the same on all pages. */
export function to(path: readonly string[], query: Record<string, string> = {}): string {
  const { last = "" } = address.value.query;
  const words = new URLSearchParams(Object.entries({ last, ...query }).filter(([, value]) => value !== "")).toString();
  return `#/${path.map((part) => encodeURIComponent(part.toWellFormed())).join("/")}${words && `?${words}`}`;
}

/** Change filters of the page that is shown. The button "back" leads to the page before, not to the filter before. */
export function filter(changed: Record<string, string>): void {
  // Somebody may have clicked on a link a moment ago. `address` hears of it later.
  const { path, query } = parse(location.hash);
  history.replaceState(null, "", to(path, { ...query, ...changed }));
  address.value = parse(location.hash);
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
