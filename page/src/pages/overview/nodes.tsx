/** The table of nodes: state, resources and uptime. */
import type { NodeRow, Shard } from "../../api/overview";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { count, duration, size } from "../../i18n/format";

export function Nodes({ nodes, shards }: { nodes: readonly NodeRow[]; shards: readonly Shard[] }) {
  const texts = t.value.nodes;
  return (
    <section class="card" aria-labelledby="nodes">
      <div class="title">
        <h2 id="nodes">{texts.title}</h2>
        <a href={linkTo(["log"])}>{t.value.log.link}</a>
      </div>
      <div class="wide" tabIndex={0} role="group" aria-labelledby="nodes">
        <table>
          <thead>
            <tr>
              <th>{texts.name}</th><th>{texts.state}</th><th class="n">{texts.leads}</th>
              <th class="n">{texts.connections}</th><th class="n">{texts.memory}</th>
              <th class="n">{texts.disk}</th><th class="n">{texts.uptime}</th>
            </tr>
          </thead>
          <tbody>
            {nodes.map((node) => (
              <tr key={node.name}>
                <th scope="row"><a href={linkTo(["log"], { node: node.name })}>{node.name}</a></th>
                <td><span class={node.running ? "up" : "down"}>{node.running ? texts.running : texts.down}</span></td>
                <td class="n">{texts.shards(count(shards.filter((shard) => shard.leader === node.name).length))}</td>
                <td class="n">{shown(node.sockets_used, count)}</td>
                <td class="n">{shown(node.mem_used, size)}</td>
                <td class="n">{shown(node.disk_free, size)}</td>
                <td class="n">{shown(node.uptime, duration)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}

/** A node that is down has no figures. */
function shown(value: number | undefined, show: (value: number) => string): string {
  return value === undefined ? "–" : show(value);
}
