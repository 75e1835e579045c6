/** The table of nodes: state, votes, resources and uptime; below it their moves. */
import type { Cluster } from "../../api/cluster";
import type { NodeRow, Shard } from "../../api/overview";
import { NodeLink } from "../../components/node-link";
import { NodeText } from "../../components/node-text";
import { isAdministrator } from "../../state/session";
import { t } from "../../i18n";
import { count, duration, percent, size, timestamp } from "../../i18n/format";
import { DrainButton } from "./drain-button";
import { Moves } from "./moves";
import { Processor } from "./processor";
import { MemberState, placeOf } from "./state";

export function Nodes({ cluster, nodes, shards }: { cluster: Cluster; nodes: readonly NodeRow[]; shards: readonly Shard[] }) {
  const { nodes: texts, members: more } = t.value;
  const { members, last_backup_ms: backupMs } = cluster;
  const hasPlaces = members.some((member) => placeOf(member) !== "");
  const mayDrain = isAdministrator() && members.length > 1;
  return (
    <section class="card" aria-labelledby="nodes">
      <h2 id="nodes">{texts.title}</h2>
      <p class="hint">
        {more.replicas(count(cluster.replicas))} {more.tolerated(count(cluster.failures_tolerated))}{" "}
        {backupMs === null ? more.noBackup : more.lastBackup(timestamp(backupMs))}
      </p>
      <div class="wide" tabIndex={0} role="group" aria-labelledby="nodes">
        <table class="members">
          <thead>
            <tr>
              <th>{texts.name}</th><th>{texts.state}</th>{hasPlaces && <th>{more.place}</th>}
              <th class="n">{more.votes}</th><th class="n">{texts.leads}</th>
              <th class="n">{texts.connections}</th><th class="n">{texts.processor}</th>
              <th class="n" title={texts.loopHint}>{texts.loop}</th><th class="n">{texts.memory}</th>
              <th class="n">{texts.disk}</th><th class="n">{texts.uptime}</th>{mayDrain && <th class="n">{more.actions}</th>}
            </tr>
          </thead>
          <tbody>
            {members.map((member) => {
              const { name, processes, votes, votes_wanted: wanted } = member;
              const node = nodes.find((each) => each.name === name);
              return (
                <tr key={name} class={node?.running ? "" : "is-down"}>
                  <th scope="row"><NodeLink name={name} /></th>
                  <td><MemberState member={member} isRunning={node?.running ?? false} /></td>
                  {hasPlaces && <td>{placeOf(member) || "–"}</td>}
                  <td class="n">{count(votes)}{votes !== wanted && ` → ${count(wanted)}`}</td>
                  <td class="n">{count(shards.filter(({ group, leader }) => group > 0 && leader === name).length)}</td>
                  <td class="n">{shown(node?.sockets_used, count)}</td>
                  <td class="n">
                    {node?.cpu_ms_details ? <Processor msPerS={node.cpu_ms_details.rate} processes={processes.length || 1} /> : "–"}
                  </td>
                  <td class="n">{shown(node?.loop_busy, percent)}</td>
                  <td class="n">{shown(node?.mem_used, size)}</td>
                  <td class="n">{shown(node?.disk_free, size)}</td>
                  <td class="n">{shown(node?.uptime, duration)}</td>
                  {mayDrain && <td class="n"><DrainButton member={member} servesPage={name === cluster.node} /></td>}
                </tr>
              );
            })}
          </tbody>
        </table>
      </div>
      {members.filter(({ note }) => note !== "").map(({ name, note }) => <p key={name} class="hint"><NodeText text={`${name} ${note}.`} /></p>)}
      {cluster.why_no_moves.map((text) => <p key={text} class="hint"><NodeText text={text} /></p>)}
      <Moves moves={cluster.moves} ofQueues={cluster.queue_moves} />
    </section>
  );
}

/** A node that is down has no figures. */
function shown(value: number | undefined, show: (value: number) => string): string {
  return value === undefined ? "–" : show(value);
}
