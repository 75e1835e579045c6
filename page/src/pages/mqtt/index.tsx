/** MQTT in one vhost: the tree of retained topics, and the sessions. */
import { useState } from "preact/hooks";
import { Tabs } from "../../components/tabs";
import { useAccess } from "../../state/access";
import { linkTo, route } from "../../state/router";
import { t } from "../../i18n";
import { SessionView } from "./session";
import { Sessions } from "./sessions";
import { Topics } from "./topics";

const TABS = ["topics", "sessions"] as const;

export function MqttPage() {
  const texts = t.value.mqtt;
  const { path, query } = route.value;
  const access = useAccess();
  const vhosts = access.vhosts();
  const vhost = query.vhost ?? (vhosts.includes("/") ? "/" : vhosts[0] ?? "/");
  const tab = path[1] === "sessions" ? "sessions" : "topics";
  /** All that is shown loads again when this changes. */
  const [revision, setRevision] = useState(0);
  const refresh = () => setRevision((old) => old + 1);
  const props = { vhost, revision };
  return (
    <>
      <h1>{t.value.pages.mqtt}</h1>
      <div class="row">
        {vhosts.length > 1 && (
          <label>
            {t.value.connection.vhost}{" "}
            <select value={vhost} onChange={(event) => { location.hash = linkTo(["mqtt", tab], { vhost: event.currentTarget.value }); }}>
              {vhosts.map((each) => <option key={each} value={each}>{each}</option>)}
            </select>
          </label>
        )}
        <button type="button" onClick={refresh}>{texts.refresh}</button>
      </div>
      <Tabs
        label={texts.sections}
        current={tab}
        tabs={TABS.map((id) => ({ id, name: texts.tabs[id], href: linkTo(["mqtt", id], { vhost }) }))}
      />
      {access.isLoaded && (
        tab === "topics" ? <Topics key={vhost} {...props} onChange={refresh} />
        : query.client === undefined ? <Sessions key={vhost} {...props} />
        : <SessionView key={JSON.stringify([vhost, query.client])} {...props} clientId={query.client} />
      )}
    </>
  );
}
