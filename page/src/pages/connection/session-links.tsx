/** One session of an AMQP 1.0 connection, with its links. */
import type { Session } from "../../api/connections";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { count } from "../../i18n/format";

export function SessionLinks({ session, vhost }: { session: Session; vhost: string }) {
  const { session: texts, columns } = t.value.connection;
  const id = `session-${session.channel_number}`;
  const links = [
    ...session.incoming_links.map((link) => ({
      ...link,
      ...(link.coordinator
        ? { role: texts.coordinates, address: "–", unconfirmed: "–" }
        : { role: texts.publishes, address: link.target_address ?? texts.anonymous, unconfirmed: count(link.unconfirmed_messages) }),
    })),
    ...session.outgoing_links.map(({ queue_name: queue, source_address: address, ...link }) => ({
      ...link, role: texts.consumes, address: queue ? <a href={linkTo(["queues", vhost, queue])}>{address ?? queue}</a> : address, unconfirmed: "–",
    })),
  ];
  return (
    <section class="card" aria-labelledby={id}>
      <h2 id={id}>{texts.title(count(session.channel_number))}</h2>
      <p class="hint">
        {links.length === 0 ? texts.noLinks : texts.unsettled(count(session.outgoing_unsettled_deliveries))}
        {session.transactional && ` ${texts.uncommitted(count(session.messages_uncommitted), count(session.acks_uncommitted))}`}
        {session.remote_incoming_window === 0 && ` ${texts.windowClosed}`}
      </p>
      {links.length > 0 && (
        <div class="wide" tabIndex={0} role="group" aria-labelledby={id}>
          <table>
            <thead>
              <tr>
                <th>{texts.link}</th><th>{t.value.connection.client}</th><th>{t.value.connection.address}</th>
                <th class="n">{texts.credit}</th><th class="n">{texts.deliveryCount}</th><th class="n">{columns.unconfirmed}</th>
              </tr>
            </thead>
            <tbody>
              {links.map((link) => (
                <tr key={link.handle}>
                  <th scope="row">{link.link_name}</th>
                  <td>{link.role}</td>
                  <td>{link.address}</td>
                  <td class="n">{count(link.credit)}</td>
                  <td class="n">{count(link.delivery_count)}</td>
                  <td class="n">{link.unconfirmed}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}
