/** Message rates and queued messages, of the cluster or of one queue. */
import { t } from "../../i18n";
import type { History } from "../../state/history";
import { RangePicker } from "../range-picker";
import { Chart } from ".";

interface Props {
  /** Its columns: time, publish, deliver, ack, ready, unacked. */
  history: History;
  /** The last two columns are its stored messages and the highest lag. */
  isStream?: boolean;
}

export function MessageCharts({ history, isStream = false }: Props) {
  const texts = t.value.overview;
  return (
    <>
      <RangePicker />
      <div class="beside">
        <Chart
          title={texts.rates}
          history={history}
          lines={[
            { name: texts.publish, column: 1, colour: "a" },
            { name: texts.deliver, column: 2, colour: "b" },
            { name: texts.ack, column: 3, colour: "c" },
          ]}
        />
        <Chart
          title={isStream ? t.value.messages.title : texts.backlog}
          history={history}
          lines={[
            { name: isStream ? t.value.streams.stored : texts.ready, column: 4, colour: "a" },
            { name: isStream ? t.value.streams.maxLag : texts.unacked, column: 5, colour: "b" },
          ]}
        />
      </div>
    </>
  );
}
