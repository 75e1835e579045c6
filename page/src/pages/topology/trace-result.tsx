/** Who would get a traced message, or why that cannot be said. */
import type { RouteTrace } from "../../api/bindings";
import { ApiError } from "../../api/client";
import { Receivers } from "../../components/receivers";
import { t } from "../../i18n";
import { errorMessage } from "../../i18n/error-message";

interface Props {
  vhost: string;
  exchange: string;
  /** null: it has not come yet. */
  answer: RouteTrace | Error | null;
}

export function TraceResult({ vhost, exchange, answer }: Props) {
  const texts = t.value.topology;
  if (answer === null) return <p role="status">{t.value.loading}</p>;
  if (answer instanceof Error) {
    const isMissing = answer instanceof ApiError && answer.status === 404;
    return <p role="alert" class="stale">{isMissing ? texts.noExchange(exchange) : errorMessage(answer)}</p>;
  }
  const { queues, queue_count: queueCount, mqtt_nodes: mqttNodes } = answer;
  if (queueCount + mqttNodes.length === 0) return <p role="status" class="stale">{texts.lost}</p>;
  return (
    <p role="status">
      {answer.random ? texts.random : texts.reached} <Receivers vhost={vhost} queues={queues} queueCount={queueCount} mqttNodes={mqttNodes} />
    </p>
  );
}
