/** One session, with its subscriptions. */
import { deleteSession, loadSession } from "../../api/mqtt";
import { ActionButton } from "../../components/action-button";
import { confirmCurrent } from "../../components/confirm-current";
import { Copy } from "../../components/copy";
import { LoadStatus } from "../../components/load-status";
import { useAccess } from "../../hooks/access";
import { useLive } from "../../hooks/live";
import { linkTo } from "../../state/router";
import { isAdministrator, login } from "../../state/session";
import { t } from "../../i18n";
import { count, quoted } from "../../i18n/format";
import { escapeUnprintable } from "../../components/payload";
import { lifetimeOf, stateOf } from "./state";
import { Subscriptions } from "./subscriptions";

export function SessionView({ vhost, clientId }: { vhost: string; clientId: string }) {
  const texts = t.value.mqtt;
  const { columns } = texts;
  const live = useLive((signal) => loadSession(vhost, clientId, signal), "");
  const access = useAccess();
  const session = live.value;
  if (session === null) return <LoadStatus of={live} />;
  const { connection, queue } = session;
  const name = escapeUnprintable(clientId);
  const fields = [
    [columns.client, <>{name} <Copy text={clientId} /></>],
    [columns.user, session.user],
    [columns.state, stateOf(session)],
    [columns.address, session.address],
    [columns.waiting, count(session.messages_ready ?? undefined)],
    [columns.unacked, count(session.messages_unacknowledged ?? undefined)],
    [columns.lifetime, lifetimeOf(session)],
    [columns.protocol, session.protocol],
    [t.value.connections.columns.name, connection && <a href={linkTo(["connections", connection])}>{connection}</a>],
    [t.value.connection.columns.queue, queue && <a href={linkTo(["queues", vhost, queue])}>{queue}</a>],
    [texts.will, session.has_will && texts.hasWill],
  ] as const;
  return (
    <>
      <LoadStatus of={live} />
      <dl class="card summary">
        {fields.map(([label, value]) => <div key={label}><dt>{label}</dt><dd>{value || "–"}</dd></div>)}
      </dl>
      <Subscriptions subscriptions={session.subscriptions} />
      {(isAdministrator() || session.user === login.value?.user) && access.maySome("configure", vhost) && (
        <div class="row">
          <ActionButton name="delete-session" class="danger" action={texts.deleteSession} onAct={() => remove(vhost, clientId)} />
        </div>
      )}
    </>
  );
}

async function remove(vhost: string, clientId: string): Promise<string | false> {
  const texts = t.value.mqtt;
  const name = quoted({ vhost, name: escapeUnprintable(clientId) });
  const answer = await confirmCurrent({
    load: () => loadSession(vhost, clientId),
    questionFor: (session) => ({
      text: texts.deleteSessionQuestion(name, session.user, stateOf(session), count(session.messages_total ?? undefined)),
      action: texts.deleteSession,
    }),
    takesMore: (now, before) =>
      (now.messages_total ?? 0) > (before.messages_total ?? 0) || now.user !== before.user || (now.connected && now.connection !== before.connection),
  });
  if (answer === null) return false;
  await deleteSession(vhost, clientId);
  location.hash = linkTo(["mqtt", "sessions"], { vhost });
  return texts.sessionDeleted(name);
}
