/** One connection, with its channels or sessions, and its consumers. */
import { closeConnection, loadConnection, mayClose } from "../../api/connections";
import { ConfirmButton } from "../../components/confirm-button";
import { Copy } from "../../components/copy";
import { LoadStatus } from "../../components/load-status";
import { linkTo } from "../../state/router";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { Summary } from "./summary";
import { Channels } from "./channels";
import { Consumers } from "./consumers";
import { Publishers } from "./publishers";
import { SessionLinks } from "./session-links";

export function ConnectionPage({ name }: { name: string }) {
  const texts = t.value.connections;
  const live = useLive((signal) => loadConnection(name, signal), name);
  const details = live.value;
  return (
    <>
      <h1>{details?.connection.user_provided_name ?? details?.connection.client_id ?? name} <Copy text={name} /></h1>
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
              <ConfirmButton
                action={t.value.connection.close}
                question={texts.question(name, details.connection.user)}
                onConfirm={async () => {
                  await closeConnection(name);
                  location.hash = linkTo(["connections"]);
                }}
              />
            </div>
          )}
        </>
      )}
    </>
  );
}
