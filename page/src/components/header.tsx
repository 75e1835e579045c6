/** The line at the top: where one can go, and how the page looks. */
import { route, linkTo } from "../state/router";
import { login, logOut } from "../state/session";
import { t } from "../i18n";
import { Preferences } from "./preferences";

const PAGES = ["overview", "queues", "exchanges", "connections", "admin"] as const;

export function Header({ cluster }: { cluster: string }) {
  const shown = route.value.path[0] ?? "overview";
  return (
    <header class="top">
      <a class="brand" href={linkTo([])}>Warren <span>{cluster}</span></a>
      <nav aria-label={t.value.pages.name}>
        {PAGES.map((page) => (
          <a key={page} href={linkTo([page])} aria-current={page === shown ? "page" : undefined}>{t.value.pages[page]}</a>
        ))}
      </nav>
      <Preferences />
      <button type="button" class="quiet" onClick={() => logOut()}>{t.value.login.logOut} ({login.value?.user})</button>
    </header>
  );
}
