import assert from "node:assert/strict";
import { join } from "node:path";
import { describe, test } from "node:test";
import { memberOptions, withOptionNames } from "./options.ts";

const three = ["a", "b", "c"].map((name, at) => ({ name, peerUrls: [`http://10.0.0.${at + 1}:2380`] }));

describe("defaults", () => {
  test("a single member opens no listeners, and stores its data in ./data", () => {
    const { dataDir, logger, ...others } = memberOptions({});
    assert.equal(dataDir, join(process.cwd(), "data"));
    assert.equal(logger, undefined);
    assert.deepEqual(others, {
      name: "default",
      listenClientUrls: [],
      advertiseClientUrls: [],
      listenPeerUrls: [],
      initialAdvertisePeerUrls: [],
      initialCluster: [{ name: "default", peerUrls: [] }],
      initialClusterState: "new",
      initialClusterToken: "quorate-cluster",
    });
  });

  test("a member of a larger cluster takes its peer URLs from initialCluster", () => {
    const options = memberOptions({ name: "b", initialCluster: three, listenClientUrls: ["http://10.0.0.2:2379"] });
    assert.deepEqual(options.listenPeerUrls, ["http://10.0.0.2:2380"]);
    assert.deepEqual(options.initialAdvertisePeerUrls, ["http://10.0.0.2:2380"]);
    assert.deepEqual(options.advertiseClientUrls, ["http://10.0.0.2:2379"]);
    const wildcard = memberOptions({ name: "b", initialCluster: three, listenPeerUrls: ["http://0.0.0.0:2380"] });
    assert.deepEqual(wildcard.listenPeerUrls, ["http://0.0.0.0:2380"]);
    assert.deepEqual(wildcard.initialAdvertisePeerUrls, ["http://10.0.0.2:2380"]);
  });
});

test("flag names in a message are replaced with option names, and a flag without a matching option is unchanged", () => {
  const message =
    "--engine is paxos; start it with --initial-cluster-state existing, or run: quorate member add a --peer-urls=u";
  assert.equal(
    withOptionNames(message),
    "engine is paxos; start it with initialClusterState existing, or run: quorate member add a --peer-urls=u",
  );
});

describe("invalid options are rejected with an error that names the option", () => {
  const cases: readonly (readonly [string, Readonly<Record<string, unknown>>, RegExp])[] = [
    ["an unknown option", { datadir: "x" }, /^start: unknown option "datadir": use dataDir$/],
    ["an empty dataDir", { dataDir: "" }, /^start: dataDir is "": give a string that is not blank$/],
    ["a name that contains an equals sign", { name: "a=b" }, /^start: name is "a=b": give a string without/],
    [
      "a string instead of an array of URLs",
      { listenClientUrls: "http://a:1" },
      /^start: listenClientUrls is "http:\/\/a:1": give an array/,
    ],
    [
      "a URL without a scheme",
      { listenPeerUrls: ["10.0.0.1:2380"] },
      /^start: listenPeerUrls\[0\] is not valid .*not shown.*: give a URL/,
    ],
    ["a file path that is not a string", { certFile: 1 }, /^start: certFile is 1: give a string that is not blank$/],
    [
      "a wildcard address as the advertised peer URL",
      { listenPeerUrls: ["http://0.0.0.0:1"] },
      /^initialAdvertisePeerUrls contains "h/,
    ],
    [
      "port 0 in the advertised client URL",
      { listenClientUrls: ["http://a:0"] },
      /^advertiseClientUrls contains "http:\/\/a:0"/,
    ],
    [
      "an empty initialCluster",
      { initialCluster: [] },
      /^start: initialCluster is an empty array: give an array of at least 1/,
    ],
    [
      "a member without URLs",
      { name: "a", initialCluster: [{ name: "a" }] },
      /^start: initialCluster\[0\].peerUrls is undefined/,
    ],
    [
      "two members with the same peer URL",
      { initialCluster: [three[0], { ...three[0], name: "z" }] },
      /2380 appears twice/,
    ],
    ["initialCluster without a name", { initialCluster: three }, /^name is missing: set it to one of a, b, c/],
    [
      "a name that is not in initialCluster",
      { name: "z", initialCluster: three },
      /^name is "z", but initialCluster names a, b, c/,
    ],
    [
      "advertised peer URLs that differ from initialCluster",
      { name: "a", initialCluster: three, initialAdvertisePeerUrls: ["http://a:1"] },
      /^initialAdvertisePeerUrls is http:\/\/a:1, but initialCluster has a at http:\/\/10/,
    ],
    [
      "joining an existing cluster without initialCluster",
      { initialClusterState: "existing" },
      /^initialClusterState is "existing": list the running cluster's members/,
    ],
    [
      "an unknown initialClusterState",
      { initialClusterState: "old" },
      /^start: initialClusterState is "old": give "new" or "existing"$/,
    ],
    ["an unknown engine", { engine: "chubby" }, /^start: engine is "chubby": give "raft" or "paxos" or "zab"$/],
    [
      "a fractional heartbeatMs",
      { heartbeatMs: 10.5 },
      /^start: heartbeatMs is 10.5: give a whole number from 10 to 10000$/,
    ],
    ["maxTxnOps above its limit", { maxTxnOps: 10_001 }, /^start: maxTxnOps is 10001/],
    [
      "an electionMs below five heartbeat intervals",
      { electionMs: 400 },
      /^electionMs is 400, less than 5 times heartbeatMs, 100/,
    ],
    ["a string for a boolean option", { leaseReads: "yes" }, /^start: leaseReads is "yes": give true or false$/],
    [
      "periodic compaction without retentionMs",
      { autoCompaction: { mode: "periodic" } },
      /^start: autoCompaction.retentionMs is undefined: give a whole number/,
    ],
    ["a logger with missing methods", { logger: { info() {} } }, /^start: logger is .* debug, info, warn and error/],
    ["a bigint value, which JSON cannot format", { name: 1n }, /^start: name is 1n: give a string/],
  ];
  for (const [title, options, message] of cases) {
    test(title, () => assert.throws(() => memberOptions(options), { code: "INVALID_ARGUMENT", message }));
  }
});
