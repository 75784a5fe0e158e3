import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, beforeEach, test } from "node:test";
import { encodeIdentity, identityName } from "../../server/persistence/identity.ts";
import { run } from "../program.ts";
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
  ["Name: a\nwal-dir:\ncors: ~\ncipher-suites: []\npeer-transport-security:", { name: "a" }],
  ["x: &x {name: a, priority: 1}\nname: b\n<<: *x", { name: "b", priority: 1 }],
  ["base: {a: &a {name: a}, b: &b {name: b, priority: 1}}\n<<: [*a, *b]", { name: "a", priority: 1 }],
  ['{"name": "a // b", cors: http://a } # //', { name: "a // b" }],
  ["---\nmax-learners: 2\nexperimental-max-learners: 2", { maxLearners: 2 }],
  ["trusted-ca-file: a\nclient-transport-security: {trusted-ca-file: ~}", { trustedCaFile: "a" }],
  ["client-transport-security: {skip-client-san-verification: false}", {}, /is ignored/],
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

const COMMENT = /^f:\d.*do not start a comment/;
const refusedFiles = [
  ["", /^f contains no settings/],
  ["# name: a\n---\n", /^f contains no settings/],
  ["nam: a\nother: {a: [{b: 1}]}", /^f:1: nam is unknown: did you mean name.*f:2: other is unknown/],
  ["peer-transport-security: {trusted_ca_file: a}", /did you mean peer-trusted-ca-file/],
  ["name: a\nName: a\n---\nname: c", /^f:2: name is repeated.*line 1,f:3: a second YAML document/],
  ["name: a\n  trusted-ca-file:b", /^f:1: trusted-ca-file is part of the value of name/],
  ["name: >-\n  a\n  client-cert-auth: true", /^f:1: client-cert-auth is part of the value of name/],
  ["trusted-ca-file: a\ntrusted-ca-file:", /^f:2: trusted-ca-file is repeated/],
  ["socket-options: {}\nname: a\nsocket-options: {}", /^f:3: socket-options is repeated/],
  ["client-transport-security: {trusted-ca-file: a}\ntrusted-ca-file: b", /^f:2: .* contradicts f:1/],
  ["name: a\nunused: &u {trusted-ca-file: a}", /^f:2: unused is unknown/],
  ["trusted_ca_file: &ca a\npeer-trusted-ca-file: *ca", /^f:1: .*did you mean trusted-ca-file/],
  ["client_transport_security: &t {trusted-ca-file: a}\npeer-transport-security: *t", /^f:1: .* is unknown/],
  ['{\n"name": "a" // b\n}', COMMENT],
  ['/* b */\n{"name": "a"}', COMMENT],
  ['{"name": /* b */ "a"}', COMMENT],
  ["name: a\n// b\ntrusted-ca-file: c", COMMENT],
  ...["// old", "/* old */", "// old, unused", "// the CA's file", '// "name": "a",'].flatMap((comment) => [
    [`{\n${comment}\n"discovery-password":"hunter2"\n}`, COMMENT],
    [`{"peer-transport-security": {\n${comment}\n"trusted-ca-file": "hunter2"}}`, COMMENT],
  ]),
];
for (const [text, problem] of refusedFiles) {
  test(`refuses the config file ${JSON.stringify(text)}`, async () => {
    write("f", text);
    const { problems } = await read("--config-file f");
    assert.match(problems.join(), problem);
    assert.doesNotMatch(problems.join(), /hunter2/);
    assert.notDeepEqual((await read("--", { ETCD_CONFIG_FILE: "f" })).problems, []);
  });
}

test("required certificates are refused only if every URL is plain and one is not local", async () => {
  for (const [side, prefix] of [
    ["client", "--"],
    ["peer", "--peer-"],
  ]) {
    const files = `${prefix}cert-file c ${prefix}key-file k`;
    const problems = async (urls, flags) => (await read(`--listen-${side}-urls ${urls} ${flags}`)).problems.join();
    for (const flag of [`${prefix}client-cert-auth`, `${prefix}trusted-ca-file ca`]) {
      for (const urls of ["http://0.0.0.0:1", "http://127.0.0.1:1,http://10.0.0.1:1", "http://[::]:1"])
        assert.match(await problems(urls, `${files} ${flag}`), new RegExp(`${side}s must have a certificate.*https`));
      for (const urls of ["http://localhost:1,http://[::1]:2", "unix:a"])
        assert.equal(await problems(urls, `${files} ${flag}`), "");
      const withCa = `${files} ${prefix}client-cert-auth ${prefix}trusted-ca-file ca`;
      assert.equal(await problems("http://10.0.0.1:1,https://10.0.0.1:2", withCa), "");
    }
    assert.equal(await problems("http://10.0.0.1:1", `${files} ${prefix}client-cert-auth=false`), "");
  }
  const tls = "--cert-file c --key-file k --client-cert-auth --trusted-ca-file ca --listen-client-urls";
  assertAccepted(await read(`${tls} https://10.0.0.1:1 --listen-metrics-urls http://10.0.0.1:2`), {});
  assert.equal((await read(`${tls} http://10.0.0.1:1 --listen-metrics-urls https://10.0.0.1:2`)).problems.length, 1);
});

test("--check reports problems and warnings, and creates nothing", async () => {
  const check = async (text) => {
    write("f", text);
    let output = "";
    const out = (part) => (output += part);
    const code = await run(["serve", "--check", "--config-file", "f"], { env: {}, out, err: out, isTTY: false });
    return `${code} ${output}`;
  };
  assert.match(await check("max-wals: 5"), /^0 .*max-wals is ignored.*the settings are valid\n$/s);
  assert.match(await check("listen-client-urls: http://127.0.0.1:1,\n  http://127.0.0.1:2"), /^0 /);
  assert.match(await check("nam: a"), /^2 .*nam is unknown/);
  assert.match(await check("data-dir: ~/data"), /^2 .*f:1: data-dir: .*starts with ~/);
  assert.deepEqual(readdirSync("."), ["f"]);
});

test("--check refuses the files that a start refuses, and a name that peers refuse", async () => {
  const quorate = async (line) => {
    let output = "";
    const out = (part) => (output += part);
    return `${await run(line.split(" "), { env: {}, out, err: out, isTTY: false })} ${output}`;
  };
  assert.match(await quorate("certs --out c --member n=127.0.0.1 --user ann"), /^0 /);
  write("paxos/identity", encodeIdentity({ clusterId: 1n, memberId: 2n, engine: "paxos" }).toString());
  const pair = (prefix, name) => `--${prefix}cert-file c/${name}.crt --${prefix}key-file c/${name}.key`;
  const clients = "--listen-client-urls https://127.0.0.1:1";
  const peers = "--listen-peer-urls https://127.0.0.1:2 --peer-trusted-ca-file c/ca.crt";
  const dialsAsUser = `${peers} ${pair("peer-", "member-n")} ${pair("peer-client-", "user-ann")}`;
  for (const [flags, expected] of [
    [`${clients} ${pair("", "member-n")} ${peers} ${pair("peer-", "member-n")}`, /^0 the settings are valid\n$/],
    [`${clients} ${pair("", "missing")}`, /^2 .*missing.crt cannot be read/],
    [`${clients} --cert-file c/member-n.crt --key-file c/user-ann.key`, /^2 .*cannot be used together/],
    [
      `${clients} --auto-tls --listen-peer-urls https://127.0.0.1:2 --peer-auto-tls`,
      /^0 .*peers are not authenticated/,
    ],
    ...["--client-cert-auth", "--client-crl-file crl", "--client-cert-allowed-hostname a"].flatMap((check) => [
      [`${clients} ${pair("", "member-n")} ${check}`, /^2 .*without a CA: set --trusted-ca-file/] as const,
      [`${clients} --auto-tls --trusted-ca-file c/ca.crt ${check}`, /^2 .*--auto-tls has no CA/] as const,
    ]),
    [`${clients} ${pair("", "member-n")} --client-cert-auth --trusted-ca-file c/ca.crt`, /^0 the settings/],
    [`${clients} --auto-tls --client-cert-auth=false`, /^0 the settings/],
    ...["--peer-client-cert-auth", "--peer-cert-allowed-cn a", "--peer-cert-allowed-hostname a"].flatMap((check) => [
      [
        `--listen-peer-urls https://127.0.0.1:2 ${pair("peer-", "member-n")} ${check}`,
        /^2 .*without a CA: set --peer-trusted-ca-file/,
      ] as const,
      [`${peers} --peer-auto-tls ${check}`, /^2 .*--peer-auto-tls has no CA/] as const,
    ]),
    [`--listen-peer-urls https://127.0.0.1:2 ${pair("peer-", "member-n")}`, /^0 .*peers are not authenticated/],
    [dialsAsUser, /^2 .*--peer-client-cert-file has the CN "ann"/],
    [`${dialsAsUser} --peer-cert-allowed-cn quorate-member,ann`, /^0 the settings/],
    [`${peers} ${pair("peer-", "user-ann")}`, /^0 .*--peer-cert-file has the CN "ann"/],
    ["--data-dir paxos", /^0 /],
    ["--data-dir paxos --engine raft", /^2 .*paxos was created with paxos/],
    ["--data-dir c/ca.crt/data", /^2 .*it is a file/],
    [`--listen-metrics-urls unix://${"a".repeat(300)}:0`, /^2 .*socket path/],
    ["--phase2-quorum 1", /^2 .*--engine is raft/],
    ["--log-outputs stderr,new.log", /^0 /],
    ["--log-outputs logs/a.log", /^2 .*--log-outputs: .*logs: does not exist/],
    ["--log-outputs logs/a.log --enable-log-rotation", /^0 /],
  ] as const)
    assert.match(await quorate(`serve --check ${flags}`), expected, flags);
  assert.deepEqual(readdirSync(".").sort(), ["c", "paxos"]);
  assert.deepEqual(readdirSync("paxos"), ["identity"]);
});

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
  const expected = [
    '"x"',
    "--nmae",
    "QUORATE_X",
    "ETCD_PROXY",
    "f:1",
    "urls (number 1",
    "urls (number 2",
    "--auto-tls",
  ];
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

test("a variable whose name starts with a byte order mark is refused, unless it is another program's", async () => {
  for (const name of ["QUORATE_CLIENT_CERT_AUTH", "ETCD_CLIENT_CERT_AUTH"]) {
    const { problems } = await read("--name a", { [`\ufeff${name}`]: "true" });
    assert.match(problems.join(), new RegExp(`${name} starts with a byte order mark`));
  }
  assertAccepted(await read("--name a", { "\ufeffNODE_ENV": "production" }), { name: "a" });
  let output = "";
  const out = (part) => (output += part);
  const env = { "\ufeffQUORATE_WRITE_OUT": "json" };
  assert.equal(await run(["get", "k", "--data-dir", "none"], { env, out, err: out, isTTY: false }), 2);
  assert.match(output, /QUORATE_WRITE_OUT starts with a byte order mark/);
});

test("the hint for a key of etcd 3.3's peer section names the key to write there", async () => {
  write("f", "peer-transport-security:\n  peer-client-cert-auth: false\n");
  const { problems } = await read("--config-file f");
  assert.match(problems.join(), /in peer-transport-security, write client-cert-auth$/);
});

test("a data directory that has kept its quotes is refused, unless it exists", async () => {
  for (const QUORATE_DATA_DIR of ['"data"', "'data'"]) {
    const { problems } = await read("--name a", { QUORATE_DATA_DIR });
    assert.match(problems.join(), /^QUORATE_DATA_DIR: .*starts with a quotation mark/);
  }
  mkdirSync("'data'");
  for (const dataDir of ["'data'", "ada's data"])
    assertAccepted(await read("--name a", { QUORATE_DATA_DIR: dataDir }), { dataDir });
});

test("an .env file in UTF-16 is refused, unless the data directory exists", async (t) => {
  const problem = /is in UTF-16, so Node has ignored its settings: save it as UTF-8/;
  assert.match((await read("--name a", { "\ufffd\ufffdQ": "" })).problems.join(), problem);
  const text = "\ufeff# The store\r\nQUORATE_DATA_DIR=data\r\n";
  writeFileSync("wide.env", text, "utf16le");
  writeFileSync("plain.env", text);
  const flags = t.mock.property(process, "execArgv", ["--env-file=plain.env", "--env-file-if-exists=absent.env"]);
  assertAccepted(await read("--name a"), {});
  flags.mock.mockImplementation(["--no-warnings", "--env-file", "wide.env"]);
  assert.match((await read("--name a")).problems.join(), problem);
  mkdirSync("a.quorate");
  assertAccepted(await read("--name a"), {}, problem);
});
