import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, beforeEach, test } from "node:test";
import { identityName } from "../../server/persistence/identity.ts";
import { parseCommandLine, withImpliedServe } from "./command-line.ts";
import type { ServeConfig } from "./config.ts";
import { type Configuration, configure } from "./configure.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-configure-"));
beforeEach(() => process.chdir(mkdtempSync(join(root, "cwd"))));
after(() => {
  process.chdir(tmpdir());
  rmSync(root, { recursive: true });
});

function read(line: string, env: Readonly<Record<string, string>> = {}): Promise<Configuration> {
  return configure(parseCommandLine(line.split(" ")), env);
}

function write(path: string, text = ""): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

function assertAccepted(
  { config, problems, notices }: Configuration,
  expected: Partial<ServeConfig>,
  warning = /^$/,
): void {
  assert.deepEqual(problems, []);
  assert.deepEqual(config, { ...config, ...expected });
  assert.match(notices.flatMap(([level, text]) => (level === "warn" ? text : [])).join("\n"), warning);
}

type Case = readonly [text: string, expected: Partial<ServeConfig>, warning?: RegExp];

const commandLines: readonly Case[] = [
  ["-name a -data-dir=b=c --", { name: "a", dataDir: "b=c" }],
  ["--name --help", { name: "--help" }],
  ["--name a --name b", { name: "b" }, /--name is repeated/],
  [
    "--lease-reads -strict-reconfig-check=F --force-new-cluster false",
    { leaseReads: true, strictReconfigCheck: false, forceNewCluster: false },
  ],
  ["--snapshot-count 0x10 --max-txn-ops 32_768 --priority 0b11", { snapshotCount: 16, maxTxnOps: 32_768, priority: 3 }],
  ["--max-txn-ops 0100", { maxTxnOps: 100 }, /read as decimal/],
  ["--as-etcd --max-txn-ops 0100", { maxTxnOps: 64 }],
  [
    "--snapshot-count 0 --watch-progress-notify-interval 0",
    { snapshotCount: 100_000, watchProgressIntervalMs: 600_000 },
  ],
  ["--quota-backend-bytes -1", { quotaBackendBytes: 64 * 1024 ** 3 }, /using 68719476736/],
  ["--max-request-bytes 33554432", { maxRequestBytes: 10 * 1024 ** 2 }, /using 10485760/],
  [
    "--grpc-keepalive-interval .5m2000µs --grpc-keepalive-timeout -1s",
    { grpcKeepaliveIntervalMs: 30_002, grpcKeepaliveTimeoutMs: 0 },
  ],
  [
    "--name= --cert-file= --listen-metrics-urls= --config-file= --auth-token=",
    { name: "default", listenMetricsUrls: [], authToken: "" },
  ],
  ["--experimental-watch-progress-notify-interval 5s", { watchProgressIntervalMs: 5000 }],
  [
    "--enable-v2 --experimental-x -1 --proxy off --name a",
    { name: "a" },
    /v2 is ignored.*-x is ignored.*proxy is ignored/s,
  ],
  ["--pre-vote=false --log-level FATAL", { logLevel: "error" }, /always enabled/],
  [
    "--auto-compaction-mode revision --auto-compaction-retention 5m",
    { autoCompaction: { mode: "off" } },
    /number of revisions/,
  ],
  ["--listen-client-urls unix:///run/A,unix:b,unix:b", { advertiseClientUrls: ["unix:///run/A", "unix:b"] }],
  [
    "--advertise-client-urls http://0.0.0.0:2379",
    { advertiseClientUrls: ["http://0.0.0.0:2379"] },
    /cannot be reached/,
  ],
  ["--listen-peer-urls http://[::]:7", { initialAdvertisePeerUrls: ["http://localhost:7"] }, /set --initial-advertise/],
  [
    "--listen-peer-urls http://0.0.0.0:7 --initial-cluster default=http://a:7,",
    { initialAdvertisePeerUrls: ["http://a:7"] },
  ],
  ["--initial-cluster default=http://127.0.0.1:2380", { initialAdvertisePeerUrls: ["http://127.0.0.1:2380"] }],
];
for (const [line, expected, warning] of commandLines) {
  test(`accepts the command line ${line}`, async () => assertAccepted(await read(line), expected, warning));
}

const files: readonly Case[] = [
  ["", { name: "default" }, /contains no settings/],
  ["Name: a\nwal-dir:\ncors: ~\ncipher-suites: []\npeer-transport-security:", { name: "a" }],
  ["name: a\nname: b\n---\nname: c", { name: "b" }, /:2: name is repeated.*:3: the document after/s],
  ["nam: a\nother: {a: [{b: 1}]}", { name: "default" }, /did you mean name.*other is unknown/s],
  ["x: &x {name: a, priority: 1}\nname: b\n<<: *x", { name: "b", priority: 1 }, /x is unknown/],
  ['{\n\t"watch-progress-notify-interval": 5000000000\n}', { watchProgressIntervalMs: 5000 }],
  [
    "quota-backend-bytes: 8.589934592e+09\nstrict-reconfig-check: Off",
    { quotaBackendBytes: 2 ** 33, strictReconfigCheck: false },
  ],
  ["socket-options: {reuse-port: yes}", { socketReusePort: true }],
  [
    "listen-client-urls: http://0.0.0.0:1",
    { advertiseClientUrls: ["http://localhost:1"] },
    /set --advertise-client-urls/,
  ],
];
for (const [text, expected, warning] of files) {
  test(`accepts the config file ${JSON.stringify(text)}`, async () => {
    write("f", text);
    assertAccepted(await read("--config-file f"), expected, warning);
  });
}

test("access restrictions in the config file's nested sections are applied or refused, and an empty --host-whitelist is refused", async () => {
  write(
    "f",
    "peer-transport-security: {allowed-cn: [a, b]}\nclient-transport-security: {allowed-hostname: [c], allowed-cn: [d]}",
  );
  const { config, problems } = await read("--config-file f --host-whitelist ,");
  assert.deepEqual([config.peerCertAllowedCn, config.clientCertAllowedHostname], [["a", "b"], ["c"]]);
  assert.match(problems.join(), /allowed-cn is not supported for clients.*"," has no entries/);
});

test("a config file disables flags and ETCD_* variables only if the command is invoked as etcd", async () => {
  write("f", "name: file");
  const env = { ETCD_MAX_TXN_OPS: "7", ETCD_CONFIG_FILE: "f" };
  assertAccepted(await read("--name flag", env), { name: "flag", maxTxnOps: 7 }, /takes precedence/);
  assertAccepted(
    await read("--as-etcd --name flag", env),
    { name: "file", maxTxnOps: 128 },
    /^--name, ETCD_MAX_TXN_OPS: ignored/,
  );
});

test("problems from all sources are reported at once, without follow-on errors", async () => {
  write("f", "election-timeout: soon\nheartbeat-interval: 500");
  const { problems } = await read("x --nmae a --config-file f --listen-peer-urls a,b --auto-tls=", {
    QUORATE_X: "1",
    ETCD_PROXY: "on",
  });
  const expected = ['"x"', "--nmae", "QUORATE_X", "ETCD_PROXY", "f:1", 'urls "a"', 'urls "b"', "--auto-tls"];
  assert.deepEqual(
    problems.map((problem) => expected.find((part) => problem.includes(part))),
    expected,
  );
});

test("a member that already has data accepts outdated bootstrap flags with a warning, and skips discovery", async () => {
  write(`d/${identityName}`);
  for (const line of [
    "--initial-cluster-state existing",
    "--initial-cluster b=http://b:1",
    "--discovery x",
    "--discovery-endpoints unix:none",
  ]) {
    assert.equal((await read(line)).problems.length, 1, line);
    const restarted = await read(`--data-dir d ${line}`);
    assertAccepted(restarted, { dataDir: "d" }, /ignored/);
    assert.deepEqual(await restarted.discover(() => undefined), {});
  }
});

test("existing etcd data is an error in --data-dir or when invoked as etcd, and otherwise a warning", async () => {
  write("default.etcd/member/snap/db");
  for (const line of ["--data-dir default.etcd", "--as-etcd"])
    assert.match((await read(line)).problems.join(), /holds etcd's data.*quorate backup/);
  assertAccepted(await read("--"), { dataDir: "default.quorate" }, /holds etcd's data/);
});

test("a command line with server flags and no subcommand is treated as the serve subcommand", () => {
  const first = (line: string): string | undefined => withImpliedServe(line.split(" "), ["get", "serve"])[0];
  for (const line of ["--name get", "-data-dir d", "--config-file=f", "--enable-v2 --nmae a"])
    assert.equal(first(line), "serve", line);
  for (const line of ["--version", "--endpoints a:1", "--data-dir d gte k", "--data-dir d --hex get", "--name a serve"])
    assert.notEqual(first(line), "serve", line);
});
