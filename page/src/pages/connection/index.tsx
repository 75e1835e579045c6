/** One connection, with its channels or sessions, and its consumers. */
import { clientNameOf, loadConnection, mayClose } from "../../api/connections";
import { Copy } from "../../components/copy";
import { LoadStatus } from "../../components/load-status";
import { linkTo } from "../../state/router";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { CloseConnections } from "../connections/close";
import { Summary } from "./summary";
import { Channels } from "./channels";
import { Consumers } from "./consumers";
import { Publishers } from "./publishers";
import { SessionLinks } from "./session-links";

export function ConnectionPage({ name }: { name: string }) {
  const live = useLive((signal) => loadConnection(name, signal), name);
  const details = live.value;
  return (
    <>
      <h1>{details === null ? name : clientNameOf(details.connection)} <Copy text={name} /></h1>
      <LoadStatus of={live} />
      {details !== null && (
        <>
          <Summary connection={details.connection} />
          {details.connection.protocol.startsWith("AMQP 0") && <Channels channels={details.channels} />}
          {details.sessions?.map((session) => <SessionLinks key={session.channel_number} session={session} vhost={details.connection.vhost} />)}
          {details.publishers && <Publishers publishers={details.publishers} />}
          <Consumers consumers={details.consumers} />
          {mayClose(details.connection) && (
            <div class="row">
              <CloseConnections
                connections={[details.connection]}
                action={t.value.connection.close}
                onClosed={() => { location.hash = linkTo(["connections"]); }}
              />
            </div>
          )}
        </>
      )}
    </>
  );
}
