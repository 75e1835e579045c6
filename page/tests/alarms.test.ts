/** Alarms of all nodes stand together, each once. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { mergeAlarms } from "../src/components/alarms/merge";
import { en } from "../src/i18n/en";

test("a node that is down comes first, and an alarm of several nodes is listed once", () => {
  const leader = { name: "no_leader", text: "group 3 has no leader" };
  const nodes = [
    { name: "n1", running: true, alarms: [{ ...leader, since_ms: 9, down: [] }, { name: "disk", text: "2 MiB are free", since_ms: 5, down: [] }] },
    { name: "n2", running: false },
    { name: "n3", running: true, alarms: [{ ...leader, since_ms: 7, down: [] }] },
  ];
  assert.deepEqual(mergeAlarms(nodes, en.alarms), [
    { name: "node_down", text: "Node n2 is unreachable.", nodes: [], since_ms: null },
    { ...leader, nodes: ["n1", "n3"], since_ms: 7 },
    { name: "disk", text: "2 MiB are free", nodes: ["n1"], since_ms: 5 },
  ]);
});

test("a dead node is one alarm, however many nodes report however many of its effects", () => {
  const cause = { name: "nodes_down", text: "n2 is down, but still a member", since_ms: 5 };
  const alarms = [{ ...cause, down: ["n2"] }, { name: "no_leader", text: "group 3 has no leader", since_ms: 2, down: ["n2"] }];
  const nodes = [{ name: "n1", running: true, alarms }, { name: "n2", running: false }, { name: "n3", running: true, alarms }];
  assert.deepEqual(mergeAlarms(nodes, en.alarms), [{ ...cause, nodes: [] }]);
});
