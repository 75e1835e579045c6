/** Closes connections, one or many. The dialog names those of the moment of the click, and asks for a reason. */
import { useState } from "preact/hooks";
import { clientNameOf, closeConnection, type Connection } from "../../api/connections";
import { Field } from "../../components/field";
import { FormDialog } from "../../components/form-dialog";
import { NamedList } from "../../components/named-list";
import type { Values } from "../../hooks/form";
import { applyToAll } from "../../hooks/selection";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { showOutcome } from "../../state/outcome";

/** AMQP 0-9-1 has 255 bytes for the reason and its prefix, and a character may take three. */
const REASON_SIZE_MAX = 75;

interface Props {
  connections: readonly Connection[];
  /** The text of the button. */
  action: string;
  onClosed: (named: readonly Connection[]) => void;
}

export function CloseConnections({ connections, action, onClosed }: Props) {
  const texts = t.value.connections;
  const [named, setNamed] = useState<readonly Connection[]>([]);

  async function close({ reason = "" }: Values) {
    const { results, failures } = await applyToAll(named, ({ name }) => name, ({ name }) => closeConnection(name, reason));
    showOutcome(texts.closed(count(results.length), count(named.length)), failures);
    onClosed(named);
  }

  return (
    <>
      <button type="button" class="danger" onClick={() => setNamed(connections)}>{action}</button>
      {named.length > 0 && (
        <FormDialog
          name="close-connections"
          title={named.length === 1 ? texts.question : t.value.select.connections(count(named.length))}
          about={texts.reconnect}
          action={t.value.connection.close}
          isDestructive
          onSubmit={close}
          onClose={() => setNamed([])}
        >
          <NamedList lines={named.map(describe)} />
          <Field name="reason" label={texts.reason} hint={texts.reasonHint} maxLength={REASON_SIZE_MAX} />
        </FormDialog>
      )}
    </>
  );
}

function describe(connection: Connection): string {
  const { name: address, protocol, user, vhost } = connection;
  const client = clientNameOf(connection);
  return t.value.connections.named(client === address ? address : `“${client}”, ${address}`, protocol, user, vhost);
}
