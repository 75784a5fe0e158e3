import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, beforeEach, test } from "node:test";
import { newCluster } from "../../server/member/bootstrap.ts";
import { encodeIdentity, identityName } from "../../server/persistence/identity.ts";
import { type ServeConfig, serveConfig } from "./config.ts";
import { withEtcdSettings } from "./etcd-settings.ts";
import { failFast, type Report } from "./report.ts";
import { collectSettings } from "./sources.ts";

type Values = Readonly<Record<string, string>>;

const root = mkdtempSync(join(tmpdir(), "quorate-etcd-env-"));
beforeEach(() => process.chdir(mkdtempSync(join(root, "cwd"))));
after(() => {
  process.chdir(tmpdir());
  rmSync(root, { recursive: true });
});

const COMPOSE = {
  ETCD_NAME: "a",
  ETCD_DATA_DIR: "data",
  ETCD_LISTEN_CLIENT_URLS: "http://127.0.0.1:1",
  ETCD_LISTEN_PEER_URLS: "http://0.0.0.0:2380",
  ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://a:2380",
  ETCD_INITIAL_CLUSTER: "a=http://a:2380,b=http://b:2380",
  ETCD_INITIAL_CLUSTER_TOKEN: "s3cret",
};

async function configure(
  env: Values,
  flags: Values = {},
  file: Values = {},
): Promise<{ config: ServeConfig; log: string }> {
  const entries = Object.entries(file).map(([name, value]) => ({ name, value, line: 1 }));
  const sources = { env, flags: new Map(Object.entries(flags)), file: entries };
  const lines: string[] = [];
  const report: Report = { ...failFast, notify: (...line) => lines.push(line.join(" ")) };
  const settings = await withEtcdSettings(collectSettings(sources), sources, report);
  return { config: serveConfig(settings, report), log: lines.join("\n") };
}

/** Writes the identity file of a member that was bootstrapped with these settings. */
async function bootstrap(env: Values, flags: Values = {}): Promise<ServeConfig> {
  const { config } = await configure(env, flags);
  const { initialCluster, name, initialAdvertisePeerUrls, initialClusterToken, dataDir } = config;
  const { clusterId, self } = newCluster(initialCluster, name, initialAdvertisePeerUrls, initialClusterToken, "raft");
  mkdirSync(dataDir);
  writeFileSync(join(dataDir, identityName), encodeIdentity({ clusterId, memberId: self.id, engine: "raft" }));
  return config;
}

test("flags, QUORATE_* variables and the config file take precedence over ETCD_* variables", async () => {
  const env = { ETCD_NAME: "etcd" };
  assert.equal((await configure(env)).config.name, "etcd");
  for (const { config, log } of [
    await configure(env, { name: "own" }),
    await configure({ ...env, QUORATE_NAME: "own" }),
    await configure(env, {}, { name: "own" }),
  ]) {
    assert.equal(config.name, "own");
    assert.match(log, /^warn ETCD_NAME is ignored: .* takes precedence$/);
  }
});

test("every variable's name is logged, but not its value", async () => {
  const env = {
    ...COMPOSE,
    ETCD_ROOT_PASSWORD: "s3cret",
    ETCD_AUTH_TOKEN: "s3cret",
    ETCD_PROXY: "off",
    ETCD_SOCKET_REUSE_PORT: "1",
  };
  const { log } = await configure(env);
  for (const name of Object.keys(env))
    assert.ok(log.includes(`${name} is ${/ROOT|PROXY/.test(name) ? "ignored" : "used"}`), name);
  assert.doesNotMatch(log, /s3cret/);
});

test("service link variables and empty variables are ignored", async () => {
  const links = ["PORT", "SERVICE_HOST", "SERVICE_PORT_CLIENT", "PORT_2379_TCP_ADDR", "DISCOVERY_PORT"];
  const env = Object.fromEntries(links.map((name) => [`ETCD_${name}`, "tcp://10.0.0.1:2379"]));
  assert.deepEqual(await configure({ ...env, ETCD_NAME: "/web/etcd", ETCD_DATA_DIR: "" }), await configure({}));
});

test("etcd's spellings and ETCD_CONFIG_FILE are read, and a bad value names its variable", async () => {
  writeFileSync("etcd.yml", "name: filed\ndiscovery: ''\nmax-wals: 5\n");
  const { config, log } = await configure({
    ETCD_CONFIG_FILE: "etcd.yml",
    ETCD_STRICT_RECONFIG_CHECK: "0",
    ETCD_LOG_LEVEL: "fatal",
  });
  assert.deepEqual([config.name, config.strictReconfigCheck, config.logLevel], ["filed", false, "error"]);
  assert.match(log, /line 3: max-wals is ignored/);
  await assert.rejects(configure({ ETCD_ELECTION_TIMEOUT: "soon" }), { message: /^ETCD_ELECTION_TIMEOUT "soon"/ });
});

test("ETCD_* variables for unsupported discovery, proxy and CA settings are errors for a new member, and warnings for an existing one", async () => {
  const names = ["ETCD_DISCOVERY", "ETCD_PROXY", "ETCD_CA_FILE", "ETCD_PEER_CA_FILE"];
  for (const name of names) await assert.rejects(configure({ [name]: "x" }), { message: new RegExp(`^${name}: `) });
  await bootstrap({});
  for (const name of names) assert.match((await configure({ [name]: "x" })).log, /^warn .* not supported/);
});

for (const flags of [{}, { "data-dir": "own" }, { name: "a" }]) {
  test(`a member created without ETCD_* variables refuses those of another member, and applies the others: ${JSON.stringify(flags)}`, async () => {
    const before = await bootstrap({}, flags);
    await assert.rejects(configure(COMPOSE, flags), {
      message: /was not created from the ETCD_\* settings.*unset them/,
    });
    assert.deepEqual((await configure({ ETCD_MAX_TXN_OPS: "7" }, flags)).config, { ...before, maxTxnOps: 7 });
  });

  test(`a member created from ETCD_* variables restarts with the same configuration: ${JSON.stringify(flags)}`, async () => {
    const before = await bootstrap(COMPOSE, flags);
    assert.deepEqual((await configure(COMPOSE, flags)).config, before);
    const { config } = await configure({ ...COMPOSE, ETCD_INITIAL_CLUSTER: "other=http://o:1" }, flags);
    assert.deepEqual([config.dataDir, config.listenPeerUrls], [before.dataDir, before.listenPeerUrls]);
  });
}

test("it is a usage error if both the default data directory and ETCD_DATA_DIR contain a member's data", async () => {
  await bootstrap(COMPOSE);
  await bootstrap({});
  await assert.rejects(configure(COMPOSE), { code: "USAGE", message: /both default\.quorate and data .*--data-dir/ });
});
