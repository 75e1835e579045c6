/** Who gets a message: links to its first queues, and the nodes whose MQTT clients get it without a queue. */
import { t } from "../i18n";
import { count, withVisibleSpaces } from "../i18n/format";
import { linkTo } from "../state/router";

const NAMED_MAX = 20;

interface Props {
  vhost: string;
  queues: readonly string[];
  /** Of all queues, if `queues` is truncated. */
  queueCount?: number;
  mqttNodes: readonly string[];
}

export function Receivers({ vhost, queues, queueCount = queues.length, mqttNodes }: Props) {
  const texts = t.value.publish;
  return (
    <span class="receivers">
      {queues.slice(0, NAMED_MAX).map((name) => <a key={name} href={linkTo(["queues", vhost, name])}>{withVisibleSpaces(name)}</a>)}
      {queueCount > NAMED_MAX && <span>{texts.others(count(queueCount - NAMED_MAX))}</span>}
      {mqttNodes.length > 0 && <span>{texts.mqttClients(mqttNodes.join(", "))}</span>}
    </span>
  );
}
