/**
 * The URL's fragment holds the page and all its filters, so that it can be shared: `#/queues/%2F/orders?text=cup`.
 *
 * Routing is by fragment because the node serves a single document. No fragment can make the page fail.
 */
import { signal } from "@preact/signals";

export interface Route {
  path: readonly string[];
  query: Readonly<Record<string, string>>;
}

export const route = signal(parse(location.hash));

// Not `hashchange`, which comes a task later: until then, input would go to the page that the user has left.
addEventListener("popstate", () => {
  route.value = parse(location.hash);
});

export function parse(hash: string): Route {
  const [path = "", query = ""] = hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  return {
    path: path.split("/").filter(Boolean).map(decoded),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

/** The link to a page. Empty parameters are omitted; the charts' range carries over. */
export function linkTo(path: readonly string[], query: Record<string, string> = {}): string {
  const { last = "" } = route.value.query;
  const words = new URLSearchParams(Object.entries({ last, ...query }).filter(([, value]) => value !== "")).toString();
  return `#/${path.map((part) => encodeURIComponent(part.toWellFormed())).join("/")}${words && `?${words}`}`;
}

/** Update the current page's query without adding an entry to the browser's history. */
export function setQuery(changed: Record<string, string>): void {
  // Not `route`: after a click on a link, some browsers fire `popstate` late.
  const { path, query } = parse(location.hash);
  history.replaceState(null, "", linkTo(path, { ...query, ...changed }));
  route.value = parse(location.hash);
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
