/** MQTT in one vhost: the tree of retained topics, the live view, and the sessions. */
import { topicTap } from "../../api/tap";
import { LiveView } from "../../components/live-view";
import { Tabs } from "../../components/tabs";
import { VhostChoice } from "../../components/vhost-choice";
import { useAccess } from "../../hooks/access";
import { linkTo, route } from "../../state/router";
import { t } from "../../i18n";
import { SessionView } from "./session";
import { Sessions } from "./sessions";
import { Topics } from "./topics";

const TABS = ["topics", "live", "sessions"] as const;

export function MqttPage() {
  const texts = t.value.mqtt;
  const { path, query } = route.value;
  const access = useAccess();
  const vhosts = access.vhosts();
  const vhost = query.vhost ?? (vhosts.includes("/") ? "/" : vhosts[0] ?? "/");
  const tab = TABS.find((each) => each === path[1]) ?? "topics";
  return (
    <>
      <h1>{t.value.pages.mqtt}</h1>
      <div class="row">
        <VhostChoice vhost={vhost} linkOf={(other) => linkTo(["mqtt", tab], { vhost: other })} />
      </div>
      <Tabs
        label={texts.sections}
        current={tab}
        tabs={TABS.map((id) => ({ id, name: texts.tabs[id], href: linkTo(["mqtt", id], { vhost }) }))}
      />
      {access.isLoaded && (
        tab === "topics" ? <Topics key={vhost} vhost={vhost} />
        : tab === "live" ? <LiveView key={vhost} kind="topic" poll={topicTap(vhost)} />
        : query.client === undefined ? <Sessions key={vhost} vhost={vhost} />
        : <SessionView key={JSON.stringify([vhost, query.client])} vhost={vhost} clientId={query.client} />
      )}
    </>
  );
}
