/** The tree of retained topics, beside the selected message and the publish form. */
import { TOPIC_EXCHANGE } from "../../api/mqtt";
import { useAccess } from "../../state/access";
import { route, setQuery } from "../../state/router";
import { t } from "../../i18n";
import { Levels } from "./levels";
import { PublishForm } from "./publish";
import { RetainedMessage } from "./retained";

export function Topics({ vhost, revision, onChange }: { vhost: string; revision: number; onChange: () => void }) {
  const texts = t.value.mqtt;
  const { topic = "" } = route.value.query;
  const exchange = { vhost, name: TOPIC_EXCHANGE };
  const access = useAccess([exchange]);
  const mayWrite = access.may("write", exchange);
  const onDeleted = () => { setQuery({ topic: "" }); onChange(); };
  return (
    <div class="beside topics">
      <section class="card" aria-labelledby="tree">
        <h2 id="tree">{texts.tree}</h2>
        <p class="hint">{texts.treeHint}</p>
        <Levels vhost={vhost} prefix="" cursor="" revision={revision} />
      </section>
      <div>
        {topic !== "" && <RetainedMessage key={topic} vhost={vhost} topic={topic} revision={revision} onDeleted={mayWrite ? onDeleted : null} />}
        {mayWrite && <PublishForm vhost={vhost} topic={topic} onDone={onChange} />}
      </div>
    </div>
  );
}
