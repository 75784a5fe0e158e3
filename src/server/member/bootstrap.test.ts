import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterDescription, newCluster, refuseIfOtherClusterRuns } from "./bootstrap.ts";

const urls = ["a", "b", "c"].map((host) => `http://${host}:2380`);
const initial = ["a", "b", "c"].map((name, at) => ({ name, peerUrls: urls.slice(at, at + 1) }));
const localCluster = newCluster(initial, "c", urls.slice(2), "mine", "raft");

/** Describes a different cluster at the same addresses. A member with a non-empty name has already started. */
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

test("bootstrapping fails with advice on how to join if another cluster is running at the same addresses", () => {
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

test("bootstrapping is allowed if the other cluster has no started member, or has the same cluster ID", () => {
  refuseIfOtherClusterRuns(otherCluster(["", "", ""]), localCluster);
  refuseIfOtherClusterRuns({ ...otherCluster(["a", "b", "c"]), clusterId: localCluster.clusterId }, localCluster);
});
