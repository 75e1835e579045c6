/** The switch of a vhost's firehose. */
import type { Tagged } from "../../../api/client";
import { changeVhost, type Vhost } from "../../../api/vhosts";
import { ActionButton } from "../../../components/action-button";
import { Card } from "../../../components/card";
import { t } from "../../../i18n";

export function Firehose({ vhost, onChange }: { vhost: Vhost & Tagged; onChange: () => void }) {
  const texts = t.value.trace.firehose;
  const { tracing } = vhost;
  return (
    <Card title={texts.title}>
      <p class="hint">{texts.about}</p>
      <div class="row">
        <span role="status" class={tracing ? "up" : "away"}>{tracing ? texts.on : texts.off}</span>
        <ActionButton
          name="firehose"
          action={tracing ? texts.turnOff : texts.turnOn}
          onAct={() => changeVhost(vhost, { tracing: !tracing }).then(onChange)}
        />
      </div>
    </Card>
  );
}
