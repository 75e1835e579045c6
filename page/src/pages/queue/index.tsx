/** One queue: its counts, and tabs for the overview, the messages and the bindings. */
import { useLayoutEffect } from "preact/hooks";
import { ApiError } from "../../api/client";
import { loadQueue, type Queue } from "../../api/queues";
import { seed, tiersInRange } from "../../api/samples";
import { rate } from "../../api/stats";
import { Bindings } from "../../components/bindings";
import { Copy } from "../../components/copy";
import { LoadStatus } from "../../components/load-status";
import { NodeText } from "../../components/node-text";
import { Tabs } from "../../components/tabs";
import { t } from "../../i18n";
import { duration, withVisibleSpaces } from "../../i18n/format";
import { historyFor } from "../../state/history";
import { useLive } from "../../hooks/live";
import { linkTo, route } from "../../state/router";
import { isAdministrator } from "../../state/session";
import { RecentChanges } from "../audit/recent";
import { QueueBadges } from "./badges";
import { Figures } from "./figures";
import { Messages } from "./messages";
import { QueueOverview } from "./overview";
import { Pause } from "./pause";
import { tabOf, TABS, type Tab } from "./tab";
import { WaitingLettersNotice } from "./waiting-letters";

export function QueuePage({ vhost, name }: { vhost: string; name: string }) {
  const history = historyFor(`queue ${JSON.stringify([vhost, name])}`);
  const live = useLive(async (signal) => {
    const details = await loadQueue(vhost, name, signal);
    await seed(history, ["queues", vhost, name]);
    history.add(valuesOf(details));
    return details;
  }, String(tiersInRange().length));
  const queue = live.value;
  const isGone = live.error instanceof ApiError && live.error.status === 404;
  const { path, query } = route.value;
  const tab = tabOf(route.value);
  const pathOf = (id: Tab) => ["queues", vhost, name, ...(id === "overview" ? [] : [id])];
  // Put an implied tab into the URL. Otherwise clearing the filter would switch to the overview.
  useLayoutEffect(() => {
    if (tab !== "overview" && tab !== path[3]) location.replace(linkTo(pathOf(tab), query));
  }, [tab, path[3]]);
  return (
    <>
      <h1>{withVisibleSpaces(name)}{vhost !== "/" && <small class="hint"> {vhost}</small>} <Copy text={name} /></h1>
      <LoadStatus of={live} />
      {isGone && isAdministrator() && <RecentChanges filters={{ kind: "queue", vhost, name }} />}
      {queue !== null && (
        <>
          <p class="about"><QueueBadges queue={queue} /></p>
          {queue.pause && (
            <div class="alarms row">
              <span role="status">{t.value.pause.since(queue.pause.by, duration(Date.now() - queue.pause.since_ms))}</span>
              <Pause queue={queue} onChange={live.reload} />
            </div>
          )}
          {queue.state === "down" && <p class="alarms" role="status"><NodeText text={t.value.queue.down(queue.members.join(", "))} /></p>}
          {queue.waiting_dead_letters && (
            <WaitingLettersNotice waiting={queue.waiting_dead_letters} href={queue.exclusive ? null : linkTo(pathOf("messages"), { state: "waiting" })} />
          )}
          <Figures queue={queue} />
          <Tabs
            label={t.value.queue.tabs.name}
            current={tab}
            tabs={TABS.map((id) => ({ id, name: t.value.queue.tabs[id], href: linkTo(pathOf(id)) }))}
          />
          {tab === "overview" && <QueueOverview queue={queue} history={history} onChange={live.reload} />}
          {tab === "messages" && <Messages queue={queue} onChange={live.reload} />}
          {tab === "bindings" && <Bindings vhost={vhost} of={{ kind: "queue", name }} isReadOnly={queue.exclusive} />}
        </>
      )}
    </>
  );
}

function valuesOf({ message_stats: stats, ...queue }: Queue): (number | null)[] {
  const rates = [rate(stats, "publish"), rate(stats, "deliver_get"), rate(stats, "ack")];
  return [...rates, queue.messages_ready ?? null, queue.stream?.max_lag ?? queue.messages_unacknowledged ?? null];
}
