/** A graph has what the node has answered, and always the traced route. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Binding, Topology } from "../src/api/bindings";
import { graphOf } from "../src/pages/topology/graph";
import { layOutGraph } from "../src/pages/topology/layout";

function binding(source: string, destination: string, key: string): Binding {
  return { vhost: "/", source, destination, destination_type: "queue", routing_key: key, arguments: {}, properties_key: key };
}

const BOUND: Topology = {
  bindings: [binding("x", "jobs", "a"), binding("x", "jobs", "b"), binding("x", "x", "a")],
  exchanges: [{ name: "x", type: "topic", alternate: "rest" }],
  truncated: true,
};

test("bindings between the same two are one line, and an exchange is no queue of the same name", () => {
  const { nodes, edges } = graphOf(BOUND, null, null);
  assert.deepEqual([...nodes.keys()], ["exchange x", "queue jobs", "queue x", "exchange rest"]);
  assert.deepEqual([...edges.values()].map(({ to, keys, isAlternate }) => [to, keys, isAlternate]), [
    ["queue jobs", ["a", "b"], false], ["queue x", ["a"], false], ["exchange rest", [], true],
  ]);
});

test("the traced route is included in a truncated topology", () => {
  const trace = { exchange: "x", queues: ["late"], subscribers: [], mqtt_nodes: [], queue_count: 1, random: false, alternates: [], bindings: [binding("x", "late", "z")] };
  const { nodes, edges } = graphOf(BOUND, trace, null);
  assert.deepEqual([...nodes.values()].filter((node) => node.isOnRoute).map(({ id }) => id), ["exchange x", "queue late"]);
  assert.equal([...edges.values()].filter((edge) => edge.isOnRoute).length, 1);
});

test("each node has a place of its own, and long names are cut", () => {
  const { nodes, edges } = layOutGraph(graphOf(BOUND, null, null), ({ name }) => name.repeat(50));
  assert.equal(new Set(nodes.map(({ x, y }) => `${x} ${y}`)).size, 4);
  assert.ok(nodes.every(({ label }) => [...label].length <= 32));
  assert.ok(edges.every(({ path, x, y }) => path.includes(`${x.toFixed(1)},${y.toFixed(1)}`)), "a line passes its keys");
});
