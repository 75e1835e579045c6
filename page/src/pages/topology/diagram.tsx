/** The binding graph as SVG. A click on a node centres the graph on it. */
import { useMemo } from "preact/hooks";
import { DEFAULT } from "../../api/exchanges";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import type { Graph } from "./graph";
import { NODE_HEIGHT, layOutGraph } from "./layout";

export function Diagram({ vhost, graph }: { vhost: string; graph: Graph }) {
  const texts = t.value.topology;
  const names = t.value.exchanges;
  const { width, height, nodes, edges } = useMemo(
    () => layOutGraph(graph, ({ name, kind }) => (kind === "exchange" && name === "" ? names.default : name)),
    [graph, names],
  );
  return (
    <div class="wide diagram" tabIndex={0} role="group" aria-label={texts.title}>
      <svg width={width} height={height} viewBox={`0 0 ${width} ${height}`} role="group" aria-label={texts.title}>
        <defs>
          {["off", "on"].map((name) => (
            <marker key={name} id={`arrow-${name}`} class={name} viewBox="0 0 8 8" refX="7" refY="4" markerUnits="userSpaceOnUse" markerWidth="10" markerHeight="10" orient="auto">
              <path d="M0,0L8,4L0,8z" />
            </marker>
          ))}
        </defs>
        {edges.map((edge) => (
          <g key={`${edge.from} ${edge.to} ${edge.isAlternate}`} class={`edge ${edge.isOnRoute ? "on" : "off"} ${edge.isAlternate ? "alternate" : ""}`}>
            <path d={edge.path} marker-end={`url(#arrow-${edge.isOnRoute ? "on" : "off"})`} />
            <text x={edge.x} y={edge.y + 4}>{edge.label}<title>{edge.keys.join("\n")}</title></text>
          </g>
        ))}
        {nodes.map((node) => (
          <a
            key={node.id}
            class={`node ${node.kind} ${node.isOnRoute ? "on" : ""}`}
            href={linkTo(["exchanges", vhost], { [node.kind]: node.name || DEFAULT })}
            aria-label={`${t.value.bindings.kinds[node.kind]} ${node.name || names.default}`}
          >
            <title>{[node.name, node.type].filter(Boolean).join("\n")}</title>
            <rect
              x={node.x - node.width / 2}
              y={node.y - NODE_HEIGHT / 2}
              width={node.width}
              height={NODE_HEIGHT}
              rx={node.kind === "exchange" ? NODE_HEIGHT / 2 : 5}
            />
            <text x={node.x} y={node.y + 5}>{node.label}</text>
          </a>
        ))}
      </svg>
    </div>
  );
}
