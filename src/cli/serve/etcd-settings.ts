/**
 * Reads the `ETCD_*` variables and the file that `ETCD_CONFIG_FILE` names. These settings have the lowest precedence.
 *
 * They may be meant for another program. Unknown variables therefore cause only warnings, and a member refuses those
 * that would replace its data directory or cluster. Notices never contain their values.
 */
import { realpathSync } from "node:fs";
import { QuorateError } from "../../errors.ts";
import { newCluster } from "../../server/member/bootstrap.ts";
import { readIdentityFile } from "../../server/persistence/identity.ts";
import { nodeDisk } from "../../shared/node/disk.ts";
import { oneLine, usageError } from "../failure.ts";
import { dataDirOf, serveConfig } from "./config.ts";
import { CONFIG_FILE_FLAG, flagNamed, settingName } from "./flags.ts";
import { ignoredFlag } from "./ignored-flags.ts";
import { attempt, type Report } from "./report.ts";
import {
  configFilePath,
  fileSettings,
  isServiceLink,
  nameOf,
  type Setting,
  type SettingSources,
  type Settings,
} from "./sources.ts";

/** The settings from which the cluster ID is computed. */
const IDENTITY = /^(?:name|listen-peer-urls|initial-.+)$/;
const OTHER_CLUSTER = "check quorate member list; to join another cluster, start with an empty --data-dir";

/** Adds etcd's settings to Quorate's own. */
export async function withEtcdSettings(own: Settings, sources: SettingSources, report: Report): Promise<Settings> {
  const { notify } = report;
  const given = await readEtcdSettings(sources, report);
  if (given.length === 0) return own;
  const merged = new Map(own);
  for (const [name, setting] of given) {
    const winner = merged.get(name);
    if (winner === undefined) merged.set(name, setting);
    else notify("warn", `${setting.source} is ignored: ${winner.source} takes precedence`);
  }
  const existing = await existingMember(own, merged).catch((error: unknown) => {
    report.problem(oneLine(error));
    return null;
  });
  for (const [name, { source }] of merged) {
    if (own.has(name)) continue;
    if (flagNamed(name) === undefined) {
      // The variable names a flag that Quorate does not implement. For a new member, `serveConfig` decides whether that
      // is an error. An existing member that has run with the variable must still start.
      if (existing === null) continue;
      merged.delete(name);
      notify("warn", `${source} is ignored: ${ignoredFlag(name)?.reason}`);
    } else if (existing?.ignores(name)) {
      merged.delete(name);
      notify("warn", `${source} is ignored: ${existing.reason}; ${OTHER_CLUSTER}`);
    } else {
      notify("info", `${source} is used as --${name}`);
    }
  }
  return merged;
}

/** Returns etcd's settings by flag name. The file comes first, because it overrides the variables, as in etcd. */
async function readEtcdSettings(sources: SettingSources, report: Report): Promise<[string, Setting][]> {
  const { env } = sources;
  const settings: [string, Setting][] = [];
  const path = env["ETCD_CONFIG_FILE"];
  if (path && configFilePath(sources) !== undefined) {
    report.notify("warn", `ETCD_CONFIG_FILE is ignored: --${CONFIG_FILE_FLAG} takes precedence`);
  } else if (path) {
    const { readConfigFile } = await import("./config-file.ts");
    const entries = attempt(report, () => readConfigFile(path, "ETCD_CONFIG_FILE")) ?? [];
    settings.push(...fileSettings(entries, "ETCD_CONFIG_FILE line ", true, report));
  }
  for (const [variable, text = ""] of Object.entries(env)) {
    if (!variable.startsWith("ETCD_") || variable === "ETCD_CONFIG_FILE" || isServiceLink(variable)) continue;
    // Skip the ETCD_NAME=/container/etcd that `docker run --link etcd` sets.
    if (variable === "ETCD_NAME" && /^\/[^/]+\/etcd$/.test(text)) continue;
    const name = settingName(nameOf(variable));
    if (name !== undefined) settings.push([name, { text, source: variable, forEtcd: true }]);
    else if (text !== "") report.notify("warn", `${variable} is ignored: no such setting; see quorate serve --help`);
  }
  return settings.filter(([, { text }]) => text !== "");
}

interface ExistingMember {
  /** Whether etcd's value for this flag must not be applied. */
  ignores(name: string): boolean;
  readonly reason: string;
}

/** Determines which of etcd's settings an existing member must ignore. Returns null if the member has no data yet. */
async function existingMember(own: Settings, merged: Settings): Promise<ExistingMember | null> {
  const [ownDir, mergedDir] = [dataDirOf(own), dataDirOf(merged)];
  const ownData = await readIdentityFile(nodeDisk, ownDir);
  const data = await readIdentityFile(nodeDisk, mergedDir).catch((error: unknown) => {
    // Ignore the error if this member has data in its own directory, because ETCD_DATA_DIR may be the private directory
    // of an etcd on this machine.
    if (ownData === "missing") throw error;
    return "missing" as const;
  });
  if (data === "missing" && ownData === "missing") return null;
  if (data === "missing") throw notItsSettings(ownDir);
  if (ownData !== "missing" && realpathSync(ownDir) !== realpathSync(mergedDir)) {
    const source = (merged.get("data-dir") ?? merged.get("name"))?.source;
    throw usageError(
      `both ${ownDir} and ${mergedDir} (from ${source}) hold a member's data: choose one with --data-dir`,
    );
  }
  const { clusterId, engine } = data === "damaged" ? { clusterId: undefined, engine: "" } : data;
  const described = clusterIdOf(merged, engine);
  if (ownData !== "missing" && described !== clusterId && clusterIdOf(own, engine) === clusterId)
    throw notItsSettings(ownDir);
  return {
    ignores: (name) => described === null && name.startsWith("initial-cluster"),
    reason: `it does not match the member in ${mergedDir}, which already belongs to a cluster`,
  };
}

/** Returns the ID of the cluster that these settings would bootstrap, or null if they are inconsistent. */
function clusterIdOf(settings: Settings, engine: string): bigint | null {
  try {
    const { initialCluster, name, initialAdvertisePeerUrls, initialClusterToken } = serveConfig(
      new Map([...settings].filter(([flag]) => IDENTITY.test(flag))),
    );
    return newCluster(initialCluster, name, initialAdvertisePeerUrls, initialClusterToken, engine).clusterId;
  } catch (error) {
    if (error instanceof QuorateError) return null;
    throw error;
  }
}

function notItsSettings(directory: string): Error {
  return usageError(
    `the member in ${directory} was not created from the ETCD_* settings, which name another data directory or cluster: unset them, or give them as flags to apply them`,
  );
}
