/** One exchange: bindings, rates, the publish form and deletion, and a tab with its live view. */
import { DEFAULT, isPredeclared, loadExchange, type Exchange } from "../../api/exchanges";
import { seed, tiersInRange } from "../../api/samples";
import { exchangeTap } from "../../api/tap";
import { Bindings } from "../../components/bindings";
import { Chart } from "../../components/chart";
import { Copy } from "../../components/copy";
import { LiveView } from "../../components/live-view";
import { LoadStatus } from "../../components/load-status";
import { Publish } from "../../components/publish";
import { RangePicker } from "../../components/range-picker";
import { Tabs } from "../../components/tabs";
import { linkTo, route } from "../../state/router";
import { historyFor } from "../../state/history";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { withVisibleSpaces } from "../../i18n/format";
import { ExchangeDeletion } from "./deletion";
import { Neighbours } from "./neighbours";
import { Summary } from "./summary";
import { useAccess } from "../../hooks/access";

const EVENTS = "amq.rabbitmq.event";

export function ExchangePage({ vhost, name: pathName }: { vhost: string; name: string }) {
  const texts = t.value.exchanges;
  const name = pathName === DEFAULT ? "" : pathName;
  const history = historyFor(`exchange ${JSON.stringify([vhost, name])}`);
  const live = useLive(async (signal) => {
    const details = await loadExchange(vhost, name, signal);
    await seed(history, ["exchanges", vhost, name || DEFAULT], ["publish_in", "publish_out"]);
    history.add(ratesOf(details));
    return details;
  }, String(tiersInRange().length));
  const exchange = live.value;
  const resource = { vhost, name: pathName };
  const access = useAccess([resource]);
  const hasLiveView = name !== "" && name !== EVENTS && access.may("read", resource);
  const isLive = hasLiveView && route.value.path[3] === "live";
  return (
    <>
      <h1>{withVisibleSpaces(name || texts.default)}{vhost !== "/" && <small class="hint"> {vhost}</small>} {name !== "" && <Copy text={name} />}</h1>
      <LoadStatus of={live} />
      {exchange !== null && <Summary exchange={exchange} />}
      {exchange !== null && name !== "" && <Neighbours exchange={exchange} isLive={isLive} />}
      {exchange !== null && hasLiveView && (
        <Tabs
          label={texts.sections}
          current={isLive ? "live" : "overview"}
          tabs={[
            { id: "overview", name: t.value.queue.tabs.overview, href: linkTo(["exchanges", vhost, name]) },
            { id: "live", name: t.value.live.tab, href: linkTo(["exchanges", vhost, name, "live"]) },
          ]}
        />
      )}
      {exchange !== null && isLive && <LiveView kind="exchange" poll={exchangeTap(vhost, name)} />}
      {exchange !== null && !isLive && (
        <>
          {name !== "" && <Bindings vhost={vhost} of={{ kind: "exchange", name }} type={exchange.type} />}
          <RangePicker />
          <div class="beside loose">
            <Chart
              title={t.value.overview.rates}
              history={history}
              lines={[
                { name: texts.columns.in, column: 1, colour: "a" },
                { name: texts.columns.out, column: 2, colour: "b" },
              ]}
            />
            {!exchange.internal && access.may("write", resource) && (
              <section class="card" aria-labelledby="publish">
                <h2 id="publish">{t.value.publish.title}</h2>
                <Publish vhost={vhost} exchange={name} routingKey="" onDone={live.reload} />
              </section>
            )}
          </div>
          {!isPredeclared(name) && access.may("configure", resource) && <ExchangeDeletion exchange={exchange} />}
        </>
      )}
    </>
  );
}

function ratesOf({ message_stats: stats }: Exchange): number[] {
  return [stats?.publish_in_details?.rate ?? 0, stats?.publish_out_details?.rate ?? 0];
}
