/** Positions a graph with dagre. Loaded on demand, because of the library's size. */
import { Graph as DagreGraph, layout } from "@dagrejs/dagre";
import type { Edge, Graph, Node } from "./graph";

export interface Placed {
  width: number;
  height: number;
  nodes: (Node & { label: string; x: number; y: number; width: number })[];
  edges: (Edge & { label: string; x: number; y: number; path: string })[];
}

interface Point {
  x: number;
  y: number;
}

/** x and y are the centre. */
interface Box extends Point {
  width: number;
}

export const NODE_HEIGHT = 34;
const NODE_CHARS_MAX = 32;
const KEY_CHARS_MAX = 24;
const KEYS_MAX = 2;
const CHAR_WIDTH = 7.8;
const MARGIN = 12;

export function layOutGraph(graph: Graph, nameOf: (node: Node) => string): Placed {
  const dagre = new DagreGraph({ multigraph: true });
  dagre.setGraph({ rankdir: "LR", nodesep: 14, ranksep: 50, marginx: MARGIN, marginy: MARGIN });
  const nodes = [...graph.nodes.values()].map((node) => ({ ...node, label: truncate(nameOf(node), NODE_CHARS_MAX) }));
  const edges = [...graph.edges].map(([id, edge]) => ({ ...edge, id, label: keysOf(edge) }));
  for (const { id, label } of nodes) dagre.setNode(id, { width: widthOf(label) + 28, height: NODE_HEIGHT });
  for (const { id, from, to, label } of edges) {
    dagre.setEdge(from, to, { width: widthOf(label) + 16, height: 16, labelpos: "c" }, id);
  }
  layout(dagre);
  const { width = 0, height = 0 } = dagre.graph();
  const boxes = new Map(nodes.map(({ id }) => [id, boxOf(dagre.node(id))]));
  return {
    width,
    height,
    nodes: nodes.map((node) => ({ ...node, ...boxes.get(node.id)! })),
    edges: edges.map((edge) => {
      const { x = 0, y = 0, points = [] } = dagre.edge(edge.from, edge.to, edge.id);
      return { ...edge, x, y, path: pathOf(boxes.get(edge.from)!, boxes.get(edge.to)!, points) };
    }),
  };
}

function boxOf({ x = 0, y = 0, width = 0 }: Partial<Box>): Box {
  return { x, y, width };
}

function keysOf({ keys }: Edge): string {
  const shown = keys.slice(0, KEYS_MAX).map((key) => truncate(key, KEY_CHARS_MAX)).join(", ");
  return keys.length > KEYS_MAX ? `${shown}, +${keys.length - KEYS_MAX}` : shown;
}

function truncate(text: string, charsMax: number): string {
  const chars = [...text];
  return chars.length > charsMax ? `${chars.slice(0, charsMax - 1).join("")}…` : text;
}

/** CJK characters are about twice as wide as Latin ones. */
function widthOf(text: string): number {
  return CHAR_WIDTH * [...text].reduce((width, char) => width + (char > "ᄀ" ? 1.8 : 1), 0);
}

/** A line from the side of one node to the side of another, through all points between. */
function pathOf(from: Box, to: Box, points: readonly Point[]): string {
  if (from === to) return `M${points.map(formatPoint).join("L")}`;
  const side = from.x < to.x ? 1 : -1;
  const start = { x: from.x + (side * from.width) / 2, y: from.y };
  const end = { x: to.x - (side * to.width) / 2, y: to.y };
  let [path, before] = [`M${formatPoint(start)}`, start];
  for (const point of [...points.slice(1, -1), end]) {
    const middle = (before.x + point.x) / 2;
    path += `C${formatPoint({ x: middle, y: before.y })} ${formatPoint({ x: middle, y: point.y })} ${formatPoint(point)}`;
    before = point;
  }
  return path;
}

function formatPoint({ x, y }: Point): string {
  return `${x.toFixed(1)},${y.toFixed(1)}`;
}
