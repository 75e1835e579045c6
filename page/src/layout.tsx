/** The frame around every page, and the routing from the URL to a page. */
import { useRef } from "preact/hooks";
import { ApiError } from "./api/client";
import { loadOverview, type ClusterOverview } from "./api/overview";
import { Alarms } from "./components/alarms";
import { alarmsOf } from "./components/alarms/merge";
import { ConfirmDialog, pendingQuestion } from "./components/confirm-dialog";
import { Header } from "./components/header";
import { LoadStatus } from "./components/load-status";
import { Outcome } from "./components/outcome";
import { RetirementBanner } from "./components/retirement-banner";
import { AdminPage } from "./pages/admin";
import { CLUSTER_TABS, ClusterPage } from "./pages/cluster";
import { ConnectionPage } from "./pages/connection";
import { ConnectionsPage } from "./pages/connections";
import { ConsumersPage } from "./pages/consumers";
import { ExchangePage } from "./pages/exchange";
import { ExchangesPage } from "./pages/exchanges";
import { LinksPage } from "./pages/links";
import { MqttPage } from "./pages/mqtt";
import { OverviewPage } from "./pages/overview";
import { QueuePage } from "./pages/queue";
import { QueuesPage } from "./pages/queues";
import { StandbyPage } from "./pages/standby";
import { TopologyPage } from "./pages/topology";
import { TracePage } from "./pages/trace";
import { route } from "./state/router";
import { tiersInRange } from "./api/samples";
import { useLive } from "./hooks/live";
import { maySeeLinks } from "./state/session";
import { t } from "./i18n";
import { loadOwnPermissions } from "./api/own-permissions";
import { OwnPermissions } from "./hooks/access";

/** Pages that are of use to a user without access to any vhost. */
const OUTSIDE_VHOSTS: readonly string[] = ["admin", "connections", ...CLUSTER_TABS];

export function Layout() {
  // Loaded on every page, so that the overview's charts have no gaps.
  const overview = useLive(loadOverview, String(tiersInRange().length));
  const permissions = useLive(loadOwnPermissions, "");
  const { path } = route.value;
  // Every vhost has exchanges, so none means no accessible vhost.
  const hasNoVhost = overview.value?.object_totals.exchanges === 0 && !OUTSIDE_VHOSTS.includes(path[0] ?? "");
  const hasMqtt = overview.value?.mqtt_enabled ?? false;
  const alarms = overview.value && alarmsOf(overview.value, t.value.alarms);
  const page = pageFor(path, hasMqtt, overview.value);
  // The overview is asked for again and again, so the page follows a promotion.
  const isStandby = isRefusedAs("standby", overview.error);
  // Such a node soon stops, so this holds until a node answers again.
  const hasLeft = useRef(false);
  hasLeft.current = overview.error !== null && (hasLeft.current || isRefusedAs("left", overview.error));
  return (
    <OwnPermissions.Provider value={permissions}>
      <a class="skip" href="#main" onClick={focusMain}>{t.value.skip}</a>
      <Header cluster={overview.value?.cluster_name ?? ""} hasMqtt={hasMqtt} isStandby={isStandby} />
      <main id="main" tabIndex={-1} class={hasLeft.current ? "has-left" : ""}>
        {isStandby ? <StandbyPage /> : (
          <>
            <div class="page-status">
              {hasLeft.current ? <div role="status"><h1>{t.value.hasLeft.title}</h1><p>{t.value.hasLeft.advice}</p></div> : <LoadStatus of={overview} />}
            </div>
            {overview.value?.retirement && <RetirementBanner of={overview.value.retirement} />}
            {hasNoVhost && <p class="stale">{t.value.noVhost}</p>}
            {page !== null && alarms !== null && <Alarms alarms={alarms} isExpanded={false} />}
            {page ?? <OverviewPage overview={overview.value} alarms={alarms} />}
          </>
        )}
        <Outcome />
      </main>
      {pendingQuestion.value && <ConfirmDialog of={pendingQuestion.value} />}
    </OwnPermissions.Provider>
  );
}

function isRefusedAs(kind: string, error: Error | null): boolean {
  return error instanceof ApiError && error.kind === kind;
}

/** null: the overview. */
function pageFor(path: readonly string[], hasMqtt: boolean, overview: ClusterOverview | null) {
  const [page, vhost, name] = path;
  if (page === "admin") return <AdminPage />;
  if (page === "trace") return <TracePage />;
  if (page === "consumers") return <ConsumersPage />;
  if (page === "mqtt") return <MqttPage />;
  if (page === "links") return maySeeLinks() ? <LinksPage /> : <p class="stale">{t.value.links.closed}</p>;
  const tab = CLUSTER_TABS.find((each) => each === page);
  if (tab !== undefined) return <ClusterPage tab={tab} node={path[1]} overview={overview} />;
  if (page === "connections") return vhost === undefined ? <ConnectionsPage /> : <ConnectionPage key={vhost} name={vhost} />;
  if (page === "exchanges") {
    if (vhost === undefined) return <ExchangesPage />;
    return name === undefined
      ? <TopologyPage key={vhost} vhost={vhost} />
      : <ExchangePage key={JSON.stringify([vhost, name])} vhost={vhost} name={name} />;
  }
  if (page !== "queues") return null;
  return vhost === undefined || name === undefined
    ? <QueuesPage hasMqtt={hasMqtt} />
    : <QueuePage key={JSON.stringify([vhost, name])} vhost={vhost} name={name} />;
}

/** A plain `#main` link would be taken for a route. */
function focusMain(event: Event) {
  event.preventDefault();
  document.getElementById("main")?.focus();
}
