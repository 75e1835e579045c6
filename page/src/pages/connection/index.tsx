/** One connection: who it is, what it does on its channels, and which messages it keeps. */
import { closeConnection, loadConnection } from "../../api/connections";
import { Careful } from "../../components/confirm-button";
import { Copy } from "../../components/copy";
import { Freshness } from "../../components/load-status";
import { to } from "../../state/router";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { About } from "./summary";
import { Channels } from "./channels";
import { Consumers } from "./consumers";

export function ConnectionPage({ name }: { name: string }) {
  const texts = t.value.connections;
  const live = useLive((signal) => loadConnection(name, signal), name);
  const found = live.value;
  return (
    <>
      <h1>{found?.connection.user_provided_name ?? name} <Copy text={name} /></h1>
      <Freshness of={live} />
      {found !== null && (
        <>
          <About connection={found.connection} />
          <Channels channels={found.channels} />
          <Consumers consumers={found.consumers} />
          <div class="row">
            <Careful
              deed={t.value.connection.close}
              question={texts.question(name, found.connection.user)}
              onYes={async () => {
                await closeConnection(name);
                location.hash = to(["connections"]);
              }}
            />
          </div>
        </>
      )}
    </>
  );
}
