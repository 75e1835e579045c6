/** The frame around every page, and the routing from the URL to a page. */
import { loadOverview } from "./api/overview";
import { Header } from "./components/header";
import { LoadStatus } from "./components/load-status";
import { AdminPage } from "./pages/admin";
import { ConnectionPage } from "./pages/connection";
import { ConnectionsPage } from "./pages/connections";
import { ExchangePage } from "./pages/exchange";
import { ExchangesPage } from "./pages/exchanges";
import { LogPage } from "./pages/log";
import { MqttPage } from "./pages/mqtt";
import { OverviewPage } from "./pages/overview";
import { QueuePage } from "./pages/queue";
import { QueuesPage } from "./pages/queues";
import { TopologyPage } from "./pages/topology";
import { route } from "./state/router";
import { useLive } from "./state/live";
import { isMonitor } from "./state/session";
import { t } from "./i18n";
import { loadOwnPermissions } from "./api/own-permissions";
import { OwnPermissions } from "./state/access";

/** Pages that are of use to a user without access to any vhost. */
const OUTSIDE_VHOSTS: readonly string[] = ["admin", "connections", "log"];

export function Layout() {
  // Loaded on every page, so that the overview's charts have no gaps.
  const overview = useLive(loadOverview, "");
  const permissions = useLive(loadOwnPermissions, "");
  const { path } = route.value;
  // Every vhost has exchanges, so none means no accessible vhost.
  const hasNoVhost = overview.value?.object_totals.exchanges === 0 && !OUTSIDE_VHOSTS.includes(path[0] ?? "");
  return (
    <OwnPermissions.Provider value={permissions}>
      <a class="skip" href="#main" onClick={focusMain}>{t.value.skip}</a>
      <Header cluster={overview.value?.cluster_name ?? ""} hasMqtt={overview.value?.mqtt_enabled ?? false} />
      <main id="main" tabIndex={-1}>
        <LoadStatus of={overview} />
        {hasNoVhost && <p class="stale">{t.value.noVhost}</p>}
        {pageFor(path, <OverviewPage overview={overview.value} />)}
      </main>
    </OwnPermissions.Provider>
  );
}

function pageFor(path: readonly string[], overview: preact.JSX.Element) {
  const [page, vhost, name] = path;
  if (page === "admin") return <AdminPage />;
  if (page === "mqtt") return <MqttPage />;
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
    : <QueuePage key={JSON.stringify([vhost, name])} vhost={vhost} name={name} />;
}

/** A plain `#main` link would be taken for a route. */
function focusMain(event: Event) {
  event.preventDefault();
  document.getElementById("main")?.focus();
}
