/** Builds a member's configuration from a command line. Contains the steps that read files or use the network. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { authProblems } from "../../server/member/access/settings.ts";
import { dataDirPathProblem } from "../../server/member/data-dir-path.ts";
import { etcdDataProblem, holdsEtcdData } from "../../server/member/etcd-directory.ts";
import { tlsProblems } from "../../server/member/tls/contexts.ts";
import { utf16EnvFileProblem } from "../../server/member/utf16-env-file.ts";
import { identityName } from "../../server/persistence/identity.ts";
import { AS_ETCD, type CommandLine, IMAGE_DEFAULTS } from "./command-line.ts";
import { dataDirOf, type ServeConfig, serveConfig } from "./config.ts";
import { clusterConfig } from "./config-cluster.ts";
import { withEtcdSettings } from "./etcd-settings.ts";
import { CONFIG_FILE_FLAG, settingName } from "./flags.ts";
import { withImageDefaults } from "./image-defaults.ts";
import { attempt, type Notify, type Report } from "./report.ts";
import { SettingReader } from "./setting-reader.ts";
import { collectSettings, configFilePath, type SettingSources, type Settings } from "./sources.ts";

export interface Configuration {
  /** Usable only if there are no problems. */
  readonly config: ServeConfig;
  readonly problems: readonly string[];
  /** Whether a problem remains even if a missing file appears or DNS recovers. */
  readonly hasPermanentProblem: boolean;
  readonly notices: readonly Parameters<Notify>[];
  /** Whether `discover` provides the initial members. */
  readonly isDiscovered: boolean;
  /**
   * Runs discovery and returns the options that it overrides. Returns none if the member already has data or discovery
   * is not configured.
   */
  readonly discover: (notify: Notify) => Promise<Partial<ServeConfig>>;
}

const SILENT: Report = { problem: () => undefined, notify: () => undefined };

/** Reads and validates all settings without modifying anything. */
export async function configure(line: CommandLine, env: SettingSources["env"]): Promise<Configuration> {
  const problems = new Set(line.problems);
  const notices: Parameters<Notify>[] = [];
  const report: Report = { problem: (message) => problems.add(message), notify: (...notice) => notices.push(notice) };
  const forEtcd = line.switches.has(AS_ETCD);
  const all: SettingSources = { flags: line.flags, env, forEtcd };
  const sources = forEtcd ? withEtcdPrecedence(all, report) : all;
  const file = await readFile(configFilePath(sources), report);
  const withFile = { ...sources, file };
  const own = line.switches.has(IMAGE_DEFAULTS) ? withImageDefaults(withFile, report) : withFile;
  const given = await withEtcdSettings(collectSettings(own, report), sources, report);
  const hasData = existsSync(join(dataDirOf(given), identityName));
  const { settings, isUnresolved = false } = await withListedPeerUrls(given);
  const config = serveConfig(settings, report, hasData);
  const read = new SettingReader(settings, SILENT);
  const auth = authProblems(config);
  // Another service may have yet to provide a key file, or the audit log's directory.
  const transient = auth.filter((problem) => /\b(ENOENT|EACCES|EIO|EROFS)\b/.test(problem));
  for (const problem of [...tlsProblems(config), ...auth]) report.problem(problem);
  if (config.enableLogRotation) {
    const rotation = (await import("./log-rotation.ts")).parseRotation(config.logRotationConfigJson);
    if (typeof rotation === "string") report.problem(rotation);
  }
  const pathProblem = dataDirPathProblem(config.dataDir);
  if (pathProblem !== null) report.problem(`${read.setting("data-dir").source}: ${pathProblem}`);
  const encodingProblem = utf16EnvFileProblem(env);
  if (encodingProblem !== null && existsSync(config.dataDir)) report.notify("warn", encodingProblem);
  else if (encodingProblem !== null) report.problem(encodingProblem);
  if (!hasData) {
    const etcdDefault = `${config.name}.etcd`;
    const problem = etcdDataProblem(config.dataDir);
    const nearby = read.has("data-dir")
      ? null
      : etcdDataProblem(etcdDefault, `${etcdDefault}, etcd's default directory,`);
    // Earlier releases start in a subdirectory of etcd's, and beside its default directory.
    const isRefused = problem === null ? forEtcd : holdsEtcdData(config.dataDir);
    const message = problem ?? nearby;
    if (message !== null && isRefused) report.problem(message);
    else if (message !== null) report.notify("warn", message);
  }
  return {
    config,
    problems: [...problems],
    hasPermanentProblem: !(isUnresolved && !hasData) && [...problems].some((problem) => !transient.includes(problem)),
    notices,
    isDiscovered: !hasData && (read.has("discovery-endpoints") || read.has("discovery-srv")),
    discover: async (notify) => (hasData ? {} : await discovered(config, read, notify)),
  };
}

/** Applies etcd's precedence rule: if a config file is given, flags and `ETCD_*` variables are ignored. */
function withEtcdPrecedence(sources: SettingSources, report: Report): SettingSources {
  const path = configFilePath(sources) ?? sources.env["ETCD_CONFIG_FILE"];
  if (!path) return sources;
  const variables = Object.keys(sources.env).filter((name) => name.startsWith("ETCD_"));
  const flags = [...sources.flags].filter(([name]) => name !== CONFIG_FILE_FLAG);
  const ignored = [...flags.map(([name]) => `--${name}`), ...variables.filter((name) => name !== "ETCD_CONFIG_FILE")];
  if (ignored.length > 0)
    report.notify(
      "warn",
      `${ignored.join(", ")}: ignored because ${path} is used, as in etcd; quorate serve combines them`,
    );
  return {
    ...sources,
    flags: [[CONFIG_FILE_FLAG, path], ...flags.filter(([name]) => settingName(name) === undefined)],
    env: Object.fromEntries(Object.entries(sources.env).filter(([name]) => !variables.includes(name))),
  };
}

async function readFile(path: string | undefined, report: Report): Promise<NonNullable<SettingSources["file"]>> {
  if (path === undefined) return [];
  // Imported only when there is a config file, because the YAML parser is slow to load.
  const { readConfigFile } = await import("./config-file.ts");
  return attempt(report, () => readConfigFile(path, `--${CONFIG_FILE_FLAG}`)) ?? [];
}

/**
 * If `--initial-cluster` lists this member under other URLs that resolve to the same addresses, advertises those URLs
 * instead, because member IDs are derived from them. `isUnresolved` means that a lookup failed.
 */
async function withListedPeerUrls(settings: Settings): Promise<{ settings: Settings; isUnresolved?: boolean }> {
  const {
    name,
    initialCluster,
    initialAdvertisePeerUrls: urls,
  } = clusterConfig(new SettingReader(settings, SILENT), false);
  const listed = initialCluster.find((member) => member.name === name)?.peerUrls;
  if (listed?.length !== urls.length || listed.every((url) => urls.includes(url))) return { settings };
  const { allResolve, matchingUrls } = await import("./discovery-dns.ts");
  if ((await matchingUrls(listed, urls)).length < listed.length)
    return { settings, isUnresolved: !(await allResolve([...listed, ...urls])) };
  const advertised = { text: listed.join(","), source: "--initial-cluster" };
  return { settings: new Map(settings).set("initial-advertise-peer-urls", advertised) };
}

async function discovered(config: ServeConfig, read: SettingReader, notify: Notify): Promise<Partial<ServeConfig>> {
  const self = { name: config.name, peerUrls: config.initialAdvertisePeerUrls };
  if (read.has("discovery-endpoints")) {
    const { membersFromService } = await import("./discovery-service.ts");
    const initialCluster = await membersFromService(read, self, notify);
    return { initialCluster, initialClusterToken: read.text("discovery-token") };
  }
  if (!read.has("discovery-srv")) return {};
  const { membersFromSrv } = await import("./discovery-dns.ts");
  const initialCluster = await membersFromSrv(read.text("discovery-srv"), read.text("discovery-srv-name"), self);
  notify("info", `DNS lists the initial members ${initialCluster.flatMap(({ peerUrls }) => peerUrls).join(", ")}`);
  const { peerUrls } = initialCluster.find(({ name }) => name === self.name) ?? self;
  return { initialCluster, initialAdvertisePeerUrls: peerUrls };
}
