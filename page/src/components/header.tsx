/** The top bar: navigation, the search for a message, and a menu with the user's preferences. */
import { signOut } from "../api/logins";
import { useOwnTags } from "../hooks/own-tags";
import { t } from "../i18n";
import { linkTo, route } from "../state/router";
import { isMonitor, isPolicymaker, login, maySeeLinks } from "../state/session";
import { Preferences } from "./preferences";
import { TraceBox } from "./trace-box";

const PAGES = ["overview", "queues", "exchanges", "connections", "mqtt", "links", "cluster", "admin"] as const;
/** The pages that are tabs of another. The first tab is where its link leads. */
const TABS: Readonly<Record<string, readonly string[]>> = { connections: ["connections", "consumers"], cluster: ["nodes", "audit", "log"] };
/** Of a cluster. It would only repeat the brand. */
const DEFAULT_NAME = "warren";

/** A standby has no pages to offer. */
export function Header({ cluster, hasMqtt, isStandby }: { cluster: string; hasMqtt: boolean; isStandby: boolean }) {
  useOwnTags();
  const current = route.value.path[0] ?? "overview";
  const user = login.value?.user ?? "";
  const isShown: Record<string, boolean> = { mqtt: hasMqtt, links: maySeeLinks(), cluster: isMonitor(), admin: isPolicymaker() };
  return (
    <header class="top">
      <a class="brand" href={linkTo([])}>Warren {cluster.toLowerCase() !== DEFAULT_NAME && <span>{cluster}</span>}</a>
      <nav aria-label={t.value.pages.name}>
        {PAGES.filter((page) => !isStandby && (isShown[page] ?? true)).map((page) => {
          const tabs = TABS[page] ?? [page];
          return <a key={page} href={linkTo(tabs.slice(0, 1))} aria-current={tabs.includes(current) ? "page" : undefined}>{t.value.pages[page]}</a>;
        })}
      </nav>
      {!isStandby && <TraceBox />}
      <button type="button" class="quiet user" popovertarget="user-menu" aria-label={t.value.userMenu(user)}><span>{user}</span></button>
      <div id="user-menu" class="card" popover="auto">
        <Preferences />
        <button type="button" onClick={signOut}>{t.value.login.logOut}</button>
      </div>
    </header>
  );
}
