/** The switch of a vhost's firehose. */
import { setFirehose, type Vhost } from "../../../api/vhosts";
import { Card } from "../../../components/card";
import { t } from "../../../i18n";
import { useAction } from "../../../hooks/action";

export function Firehose({ vhost: { name, tracing }, onChange }: { vhost: Vhost; onChange: () => void }) {
  const texts = t.value.trace.firehose;
  const { error, state, run } = useAction();
  return (
    <Card title={texts.title}>
      <p class="hint">{texts.about}</p>
      <div class="row">
        <span role="status" class={tracing ? "up" : "away"}>{tracing ? texts.on : texts.off}</span>
        <button type="button" disabled={state === "busy"} onClick={() => run(() => setFirehose(name, !tracing).then(onChange))}>
          {tracing ? texts.turnOff : texts.turnOn}
        </button>
        <span role="alert" class="error">{error}</span>
      </div>
    </Card>
  );
}
