/** The tree of retained topics, beside the selected message and the publish form. */
import { useState } from "preact/hooks";
import { TOPIC_EXCHANGE } from "../../api/mqtt";
import { useAccess } from "../../hooks/access";
import { route, setQuery } from "../../state/router";
import { t } from "../../i18n";
import { Levels } from "./levels";
import { PublishForm } from "./publish";
import { RetainedMessage } from "./retained";

export function Topics({ vhost }: { vhost: string }) {
  const texts = t.value.mqtt;
  const { topic = "" } = route.value.query;
  /** All that is shown loads again when this changes. */
  const [revision, setRevision] = useState(0);
  const refresh = () => setRevision((old) => old + 1);
  const exchange = { vhost, name: TOPIC_EXCHANGE };
  const access = useAccess([exchange]);
  const mayWrite = access.may("write", exchange);
  const onDeleted = () => { setQuery({ topic: "" }); refresh(); };
  return (
    <div class="beside topics">
      <section class="card" aria-labelledby="tree">
        <div class="title">
          <h2 id="tree">{texts.tree}</h2>
          <button type="button" class="copy" onClick={refresh}>{texts.refresh}</button>
        </div>
        <p class="hint">{texts.treeHint}</p>
        <Levels vhost={vhost} prefix="" cursor="" revision={revision} />
      </section>
      <div>
        {topic !== "" && <RetainedMessage key={topic} vhost={vhost} topic={topic} revision={revision} onDeleted={mayWrite ? onDeleted : null} />}
        {mayWrite && <PublishForm vhost={vhost} topic={topic} onDone={refresh} />}
      </div>
    </div>
  );
}
