/** The frame around each page, and the choice of the page by the address. */
import { loadOverview } from "./api/overview";
import { Header } from "./components/header";
import { Freshness } from "./components/load-status";
import { AdminPage } from "./pages/admin";
import { ConnectionPage } from "./pages/connection";
import { ConnectionsPage } from "./pages/connections";
import { ExchangePage } from "./pages/exchange";
import { ExchangesPage } from "./pages/exchanges";
import { LogPage } from "./pages/log";
import { OverviewPage } from "./pages/overview";
import { QueuePage } from "./pages/queue";
import { QueuesPage } from "./pages/queues";
import { TopologyPage } from "./pages/topology";
import { address } from "./state/router";
import { useLive } from "./state/live";
import { isMonitor } from "./state/session";
import { t } from "./i18n";

/** Pages that show something also to people who may enter no virtual host. */
const OUTSIDE_VHOSTS: readonly string[] = ["admin", "connections", "log"];

export function Inside() {
  // Asked for on every page, so that the charts have no gap when somebody comes back to them.
  const overview = useLive(loadOverview, "");
  const { path } = address.value;
  // Each virtual host has exchanges.
  const hasNoVhost = overview.value?.object_totals.exchanges === 0 && !OUTSIDE_VHOSTS.includes(path[0] ?? "");
  return (
    <>
      <a class="skip" href="#main" onClick={focusMain}>{t.value.skip}</a>
      <Header cluster={overview.value?.cluster_name ?? ""} />
      <main id="main" tabIndex={-1}>
        <Freshness of={overview} />
        {hasNoVhost && <p class="stale">{t.value.nowhere}</p>}
        {choose(path, <OverviewPage overview={overview.value} />)}
      </main>
    </>
  );
}

function choose(path: readonly string[], overview: preact.JSX.Element) {
  const [page, vhost, name] = path;
  if (page === "admin") return <AdminPage />;
  if (page === "log") return isMonitor() ? <LogPage /> : <p class="stale">{t.value.log.closed}</p>;
  if (page === "connections") return vhost === undefined ? <ConnectionsPage /> : <ConnectionPage key={vhost} name={vhost} />;
  if (page === "exchanges") {
    if (vhost === undefined) return <ExchangesPage />;
    return name === undefined
      ? <TopologyPage key={vhost} vhost={vhost} />
      : <ExchangePage key={JSON.stringify(path)} vhost={vhost} name={name} />;
  }
  if (page !== "queues") return overview;
  return vhost === undefined || name === undefined
    ? <QueuesPage />
    : <QueuePage key={JSON.stringify(path)} vhost={vhost} name={name} />;
}

/** By hand, because the address says which page is shown. */
function focusMain(event: Event) {
  event.preventDefault();
  document.getElementById("main")?.focus();
}
