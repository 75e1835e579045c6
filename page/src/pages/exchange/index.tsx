/** One exchange: what goes through it, what is bound to it, and a way to try it out. */
import { DEFAULT, deleteExchange, isFixed, loadExchange, type Exchange } from "../../api/exchanges";
import { Bindings } from "../../components/bindings";
import { Careful } from "../../components/confirm-button";
import { Chart } from "../../components/chart";
import { Copy } from "../../components/copy";
import { Freshness } from "../../components/load-status";
import { Publish } from "../../components/publish";
import { RangeChoice } from "../../components/range-picker";
import { to } from "../../state/router";
import { historyOf } from "../../state/history";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { About } from "./summary";

export function ExchangePage({ vhost, name: called }: { vhost: string; name: string }) {
  const texts = t.value.exchanges;
  const name = called === DEFAULT ? "" : called;
  const history = historyOf(`exchange ${JSON.stringify([vhost, name])}`);
  const live = useLive(async (signal) => {
    const found = await loadExchange(vhost, name, signal);
    history.add(ratesOf(found));
    return found;
  }, "");
  const exchange = live.value;
  return (
    <>
      <h1>{name || texts.default} {name !== "" && <Copy text={name} />}</h1>
      <Freshness of={live} />
      {exchange !== null && (
        <>
          <About exchange={exchange} />
          {name !== "" && <Bindings vhost={vhost} of={{ kind: "exchange", name }} type={exchange.type} />}
          <RangeChoice />
          <div class="beside loose">
            <Chart
              title={t.value.overview.rates}
              history={history}
              begins={t.value.overview.beginsHere}
              lines={[
                { name: texts.columns.in, column: 1, colour: "a" },
                { name: texts.columns.out, column: 2, colour: "b" },
              ]}
            />
            {!exchange.internal && (
              <section class="card" aria-labelledby="publish">
                <h2 id="publish">{texts.publish}</h2>
                <Publish vhost={vhost} exchange={name} routingKey="" onDone={live.again} />
              </section>
            )}
          </div>
          {!isFixed(name) && (
            <section class="card apart" aria-labelledby="danger">
              <h2 id="danger">{t.value.danger.title}</h2>
              <div class="row">
                <Careful
                  deed={texts.delete.name}
                  question={texts.delete.question(name)}
                  onYes={async () => {
                    await deleteExchange(vhost, name);
                    location.hash = to(["exchanges"]);
                  }}
                />
                <span class="hint">{texts.delete.about}</span>
              </div>
            </section>
          )}
        </>
      )}
    </>
  );
}

function ratesOf({ message_stats: stats }: Exchange): number[] {
  return [stats?.publish_in_details?.rate ?? 0, stats?.publish_out_details?.rate ?? 0];
}
