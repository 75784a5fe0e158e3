/** Builds and validates the configuration of one member from the settings of `quorate serve`. */
import { engines } from "../../server/consensus/engines.ts";
import type { MemberOptions } from "../../server/member/member-options.ts";
import type { AutoCompaction } from "../../server/replica/compactor.ts";
import { parseDuration } from "../../shared/arguments/duration.ts";
import { clusterConfig } from "./config-cluster.ts";
import { discoveryFlags, optionFlags } from "./flags.ts";
import { ignoredFlag } from "./ignored-flags.ts";
import { failFast, type Report } from "./report.ts";
import { SettingReader } from "./setting-reader.ts";
import type { Settings } from "./sources.ts";

export type LogLevel = "debug" | "info" | "warn" | "error";
export type LogFormat = "json" | "console";

/** The member's options and logging settings. */
export interface ServeConfig extends Omit<MemberOptions, "logger"> {
  /** True if `quotaBackendBytes` was not set. The member's memory then limits the data too. */
  readonly hasDefaultQuota?: boolean;
  readonly logLevel: LogLevel;
  readonly logFormat: LogFormat;
  readonly logOutputs?: readonly string[];
  readonly enableLogRotation?: boolean;
  readonly logRotationConfigJson?: string;
}

/** @param hasData whether the data directory already belongs to a member */
export function serveConfig(settings: Settings, report: Report = failFast, hasData = false): ServeConfig {
  const read = new SettingReader(settings, report);
  reportIgnored(settings, report, hasData);
  if (!read.boolean("pre-vote")) read.warn("pre-vote", "is ignored: pre-vote is always enabled");
  if (settings.get("data-dir")?.text === "") read.warn("data-dir", `is empty: using ${dataDirOf(settings)}`);
  // Discovery runs later. Read its flags here, so that invalid values are reported together with all other problems.
  for (const { name } of discoveryFlags) read.value(name);

  const heartbeatMs = read.integer("heartbeat-interval");
  const electionMs = read.integer("election-timeout");
  if (read.valid("heartbeat-interval", "election-timeout") && electionMs < 5 * heartbeatMs) {
    read.refuse(
      "election-timeout",
      `is less than 5 times --heartbeat-interval (${heartbeatMs}): use at least ${5 * heartbeatMs}`,
    );
  }

  return {
    ...clusterConfig(read, hasData),
    ...givenOptions(read),
    // `auth-token` is the only setting for which an empty value does not select the default: it disables password
    // logins.
    ...(settings.get("auth-token")?.text === "" ? { authToken: "" } : {}),
    dataDir: read.text("data-dir") || dataDirOf(settings),
    heartbeatMs,
    // Only an explicit timeout turns early failure detection off.
    ...(read.has("election-timeout") ? { electionMs } : {}),
    snapshotCount: read.integer("snapshot-count"),
    snapshotCatchupEntries: read.integer("snapshot-catchup-entries"),
    quotaBackendBytes: read.integer("quota-backend-bytes"),
    hasDefaultQuota: !read.has("quota-backend-bytes"),
    // With a quota, either setting limits early compaction (`memoryGuardOptions`).
    ...(read.has("history-budget-bytes") || read.has("auto-compaction-retention")
      ? { historyBudgetBytes: read.integer("history-budget-bytes") }
      : {}),
    autoCompaction: autoCompaction(read),
    ...(hasZeroRetention(read) ? { hasZeroRetention: true } : {}),
    maxRequestBytes: read.integer("max-request-bytes"),
    maxTxnOps: read.integer("max-txn-ops"),
    maxConcurrentStreams: read.integer("max-concurrent-streams"),
    watchProgressIntervalMs: read.duration("watch-progress-notify-interval"),
    leaseReads: read.boolean("lease-reads"),
    priority: read.integer("priority"),
    strictReconfigCheck: read.boolean("strict-reconfig-check"),
    ...(read.has("engine") ? { engine: read.text("engine") } : {}),
    ...(read.has("phase2-quorum") ? { phase2Quorum: phase2Quorum(read) } : {}),
    logLevel: read.text("log-level") as LogLevel,
    logFormat: read.text("log-format") as LogFormat,
  };
}

export function dataDirOf(settings: Settings): string {
  const read = new SettingReader(settings);
  return read.setting("data-dir").text || `${read.setting("name").text}.quorate`;
}

function reportIgnored(settings: Settings, report: Report, hasData: boolean): void {
  for (const [name, { text, source }] of settings) {
    const ignored = ignoredFlag(name);
    if (ignored === undefined) continue;
    const isUnsafe = ignored.refused === "always" || (ignored.refused !== undefined && !hasData);
    if (isUnsafe && !["", "off", "false"].includes(text)) report.problem(`${source}: ${ignored.reason}`);
    else report.notify("warn", `${source} is ignored: ${ignored.reason}`);
  }
}

function givenOptions(read: SettingReader): Partial<ServeConfig> {
  const entries = optionFlags
    .filter(({ name }) => read.has(name))
    .map(({ name, kind }) => {
      const option = name.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
      return [kind.type === "duration" ? `${option}Ms` : option, read.value(name)] as const;
    });
  return Object.fromEntries(entries);
}

/**
 * Reads `--phase2-quorum`. It is checked against the engine only if `--engine` is given, because otherwise the data
 * directory or the cluster may determine the engine.
 */
function phase2Quorum(read: SettingReader): number {
  const engine = read.has("engine") ? read.text("engine") : null;
  if (engine !== null && read.valid("engine") && engines.get(engine)?.flexibleQuorums !== true) {
    read.refuse(
      "phase2-quorum",
      `is not supported by --engine ${engine}, which always uses a majority: remove it, or use --engine paxos`,
    );
  }
  return read.integer("phase2-quorum");
}

const HOUR_MS = 3_600_000;
const MAX_RETENTION_MS = 10 * 365 * 24 * HOUR_MS;

function hasZeroRetention(read: SettingReader): boolean {
  const flag = "auto-compaction-retention";
  const { text } = read.setting(flag);
  return read.has(flag) && (/^\+?0+$/.test(text) || parseDuration(text) === 0);
}

function autoCompaction(read: SettingReader): AutoCompaction {
  const flag = "auto-compaction-retention";
  const { text } = read.setting(flag);
  const count = /^\+?\d+$/.test(text) ? Number(text) : null;
  const retentionMs = count === null ? parseDuration(text) : count * HOUR_MS;
  if (retentionMs === null)
    read.refuse(flag, "is not a valid retention period: use a number of hours or revisions, or a duration such as 30m");
  if (retentionMs === null || retentionMs <= 0) return { mode: "off" };
  if (read.text("auto-compaction-mode") === "periodic")
    return { mode: "periodic", retentionMs: Math.min(Math.ceil(retentionMs), MAX_RETENTION_MS) };
  if (count !== null) return { mode: "revision", retention: Math.min(count, Number.MAX_SAFE_INTEGER) };
  // The retention is a duration, but the mode is "revision". etcd would retain one revision per nanosecond of the
  // duration, so in practice it does not compact either.
  read.warn(flag, "is ignored: --auto-compaction-mode revision needs a number of revisions, such as 1000");
  return { mode: "off" };
}
