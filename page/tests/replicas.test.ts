/** Which shards lack a replica. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "../src/api/cluster";
import type { Shard } from "../src/api/overview";
import { lacksReplica, missingOf, replicasWanted } from "../src/pages/nodes/replicas";

function shard(...replicas: [Shard["replicas"][0]["role"], boolean][]): Shard {
  return { group: 1, leader: "n1", queues: 0, replicas: replicas.map(([role, is_up]) => ({ node: "n", role, is_up })) };
}

test("a voter that is down or not there counts, a learner does not", () => {
  const shards = [
    shard(["leader", true], ["voter", true], ["learner", false]),
    shard(["leader", true], ["voter", false]),
    shard(["leader", true], ["learner", true]),
  ];
  assert.deepEqual(shards.map((each) => [lacksReplica(each, 2), missingOf(each, 2)]), [[false, 0], [true, 0], [true, 1]]);
});

test("a small cluster lacks replicas only if its nodes say so", () => {
  const cluster = { replicas: 3, members: [{ state: "active" }, { state: "joining" }] as Member[] };
  const alarms = [{ name: "few_replicas", text: "", since_ms: 0, down: [] }];
  assert.deepEqual([replicasWanted(cluster, []), replicasWanted(cluster, [{ name: "n1", running: true, alarms }])], [1, 3]);
});
