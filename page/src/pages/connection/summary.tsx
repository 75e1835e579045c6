/** A connection's client, user, state and traffic. */
import type { ConnectionDetails } from "../../api/connections";
import { NodeLink } from "../../components/node-link";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { size, timestamp } from "../../i18n/format";

export function Summary({ connection }: { connection: ConnectionDetails }) {
  const texts = t.value.connection;
  const { product, version, platform } = connection.client_properties;
  const { client_id: client, vhost } = connection;
  const fields = [
    [texts.address, connection.name],
    [t.value.mqtt.columns.protocol, connection.protocol],
    client === undefined
      ? [texts.client, [product, version, platform].filter((each) => typeof each === "string").join(", ")]
      : [t.value.mqtt.columns.client, <a href={linkTo(["mqtt", "sessions"], { vhost, client })}>{client}</a>],
    ...(connection.container_id ? [[texts.container, connection.container_id]] : []),
    [t.value.connections.columns.user, connection.user],
    [texts.vhost, connection.vhost],
    [t.value.connections.columns.node, <NodeLink name={connection.node} />],
    [texts.state, texts.states[connection.state] ?? connection.state],
    [texts.opened, timestamp(connection.connected_at)],
    [t.value.connections.columns.received, size(connection.recv_oct_details.rate)],
    [t.value.connections.columns.sent, size(connection.send_oct_details.rate)],
  ];
  return (
    <dl class="card summary">
      {fields.map(([name, value]) => <div key={name}><dt>{name}</dt><dd>{value || "–"}</dd></div>)}
    </dl>
  );
}
