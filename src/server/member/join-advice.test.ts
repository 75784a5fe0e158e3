import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type ClusterDescription,
  existingCluster,
  newCluster,
  refuseIfBootstrapped,
  refuseIfOtherClusterRuns,
} from "./bootstrap.ts";
import { fewerMembers } from "./split/diagnosis.ts";

const a = { id: 1n, name: "a", peerUrls: ["http://a:2380"], clientUrls: [], isLearner: false };
const b = { name: "b", peerUrls: ["http://b:2380"] };
const running: ClusterDescription = { clusterId: 0xabcn, engine: "raft", members: [a], removed: [] };
const own = newCluster([a, b], "b", b.peerUrls, "token", "raft");

test("a member that cannot start advises its own name and URL as a learner, and then the promotion", () => {
  const message = /quorate member add b --peer-urls=http:\/\/b:2380 --learner, start .* quorate member promote ID/;
  const removed = { ...running, clusterId: own.clusterId, removed: [own.self.id] };
  assert.throws(() => existingCluster(running, "b", b.peerUrls), { message });
  assert.throws(() => refuseIfOtherClusterRuns(running, own), { message });
  assert.throws(() => refuseIfBootstrapped(removed, own, "data"), { message });
});

test("advice to replace a member or to add several names the learner and the promotion", () => {
  const message = /quorate member add NAME --peer-urls=URL --learner, start .* quorate member promote ID/;
  assert.throws(() => existingCluster(running, "a", a.peerUrls), { message });
  assert.match(fewerMembers(running, 3, "data"), message);
});
