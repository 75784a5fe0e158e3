import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterDescription, newCluster, refuseIfOtherClusterRuns } from "./bootstrap.ts";

const urls = ["a", "b", "c"].map((host) => `http://${host}:2380`);
const initial = ["a", "b", "c"].map((name, at) => ({ name, peerUrls: urls.slice(at, at + 1) }));
const localCluster = newCluster(initial, "c", urls.slice(2), "mine", "raft");

/** Another cluster at the same addresses; who has a name has run. */
function otherCluster(names: readonly string[]): ClusterDescription {
  const members = names.map((name, at) => ({
    id: BigInt(at + 1),
    name,
    peerUrls: urls.slice(at, at + 1),
    clientUrls: [],
    isLearner: false,
  }));
  return { clusterId: 0xabcn, engine: "raft", members, removed: [] };
}

test("who would found a cluster beside one that runs is told how to join it", () => {
  const cases: readonly (readonly [ClusterDescription, RegExp])[] = [
    [
      otherCluster(["a", "b"]),
      /abc is already running .* no member at http:\/\/c:2380; .* member add c --peer-urls=http:\/\/c:2380/,
    ],
    [
      otherCluster(["a", "b", ""]),
      /is waiting for the member at http:\/\/c:2380: start it with --initial-cluster-state existing/,
    ],
    [
      otherCluster(["a", "b", "c"]),
      /bootstrapped with a different .*--initial-cluster-token or --engine: use the original values \(c at/,
    ],
  ];
  for (const [description, message] of cases) {
    assert.throws(() => refuseIfOtherClusterRuns(description, localCluster), { code: "CONFIG", message });
  }
});

test("one that was only started, with wrong flags, keeps nobody from founding the right one", () => {
  refuseIfOtherClusterRuns(otherCluster(["", "", ""]), localCluster);
  refuseIfOtherClusterRuns({ ...otherCluster(["a", "b", "c"]), clusterId: localCluster.clusterId }, localCluster);
});
