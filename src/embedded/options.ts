/** The options of an embedded member, and their defaults. */

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { storeErrors } from "../client/connection/errors.ts";
import type { InitialMember } from "../server/member/bootstrap.ts";
import { checkDataDirPath } from "../server/member/data-dir-path.ts";
import type { MemberOptions } from "../server/member/member-options.ts";
import { EMBEDDED_MEMBER } from "../server/member/thread/option-checks.ts";
import { utf16EnvFileProblem } from "../server/member/utf16-env-file.ts";
import { wrongDirectory } from "../server/persistence/errors.ts";
import { checkOptions } from "../shared/arguments/check.ts";
import { socketPathOf } from "../shared/wire/urls.ts";

/**
 * Options for an embedded member. It forms a single-member cluster unless `initialCluster` lists others. Options whose
 * names end in `Ms` are in milliseconds.
 *
 * The data directory stores the member's identity, so restarting a single member needs only `dataDir`.
 */
export interface EmbeddedMemberOptions extends Partial<MemberOptions> {
  /** Directory for the log and snapshots. Several processes need `shared: true` to use it at once. Default: `./data`. */
  readonly dataDir?: string;
  /** The member's name. Required with `initialCluster`. Default: `default`. */
  readonly name?: string;
  /**
   * All initial members and their peer URLs. Use the same list on every member. Default: only this member.
   *
   * Example: `[{ name: "a", peerUrls: ["http://10.0.0.1:2380"] }, …]`
   */
  readonly initialCluster?: readonly InitialMember[];
  /** URLs to listen on for peer traffic. Default: this member's URLs in `initialCluster`, if any. */
  readonly listenPeerUrls?: readonly string[];
  /** URLs that peers use to reach this member. Default: its URLs in `initialCluster`, or else `listenPeerUrls`. */
  readonly initialAdvertisePeerUrls?: readonly string[];
  /** URLs to listen on for Quorate and etcd clients in other processes. Default: none. */
  readonly listenClientUrls?: readonly string[];
  /** Client URLs to publish in the member list. Default: `listenClientUrls`. */
  readonly advertiseClientUrls?: readonly string[];
  /** `new` (default) bootstraps a cluster. `existing` joins one after `quorate member add`. */
  readonly initialClusterState?: "new" | "existing";
  /** Distinguishes clusters that are bootstrapped with the same URLs. Default: `quorate-cluster`. */
  readonly initialClusterToken?: string;
}

const DEFAULT_NAME = "default";
const DEFAULT_DIRECTORY = "./data";
const DEFAULT_TOKEN = "quorate-cluster";
const DEFAULT_ELECTION_MS = 1_000;
const DEFAULT_HEARTBEAT_MS = 100;
/**
 * The minimum ratio of election timeout to heartbeat interval, so that one late heartbeat cannot trigger an election.
 */
const HEARTBEATS_PER_ELECTION = 5;

/**
 * Validates the options and fills in the defaults.
 * @throws QuorateError INVALID_ARGUMENT naming the invalid option
 */
export function memberOptions(given: EmbeddedMemberOptions): MemberOptions {
  const options = checkOptions("start", given, EMBEDDED_MEMBER);
  const { initialCluster, initialClusterState = "new", listenClientUrls = [] } = options;
  const name = nameOf(options);
  const own = initialCluster === undefined ? [] : ownUrls(name, initialCluster);
  const listenPeerUrls = options.listenPeerUrls ?? own;
  const advertised = options.initialAdvertisePeerUrls ?? (own.length > 0 ? own : listenPeerUrls);
  rejectUnreachable("initialAdvertisePeerUrls", "listenPeerUrls", advertised);
  if (own.length > 0 && (own.length !== advertised.length || !own.every((url) => advertised.includes(url)))) {
    throw storeErrors.invalidArgument(
      `initialAdvertisePeerUrls is ${formatUrls(advertised)}, but initialCluster has ${name} at ${formatUrls(own)}: make them equal`,
    );
  }
  const advertiseClientUrls = options.advertiseClientUrls ?? listenClientUrls;
  rejectUnreachable("advertiseClientUrls", "listenClientUrls", advertiseClientUrls);
  if (initialClusterState === "existing" && (initialCluster?.length ?? 0) < 2) {
    throw storeErrors.invalidArgument(
      'initialClusterState is "existing": list the running cluster\'s members and this member in initialCluster',
    );
  }
  const { heartbeatMs = DEFAULT_HEARTBEAT_MS, electionMs = DEFAULT_ELECTION_MS } = options;
  if (electionMs < HEARTBEATS_PER_ELECTION * heartbeatMs) {
    throw storeErrors.invalidArgument(
      `electionMs is ${electionMs}, less than ${HEARTBEATS_PER_ELECTION} times heartbeatMs, ${heartbeatMs}: give at least ${HEARTBEATS_PER_ELECTION * heartbeatMs}`,
    );
  }
  return {
    ...options,
    name,
    // Use an absolute path, because the application may change its working directory later.
    dataDir: dataDirOf(options),
    listenClientUrls,
    advertiseClientUrls,
    listenPeerUrls,
    initialAdvertisePeerUrls: advertised,
    initialCluster: initialCluster ?? [{ name, peerUrls: advertised }],
    initialClusterState,
    initialClusterToken: options.initialClusterToken ?? DEFAULT_TOKEN,
  };
}

/**
 * The absolute path of the data directory.
 * @throws QuorateError DATA_DIR if no directory may be created with this path, or the setting that named another may be lost
 */
export function dataDirOf({ dataDir = DEFAULT_DIRECTORY }: EmbeddedMemberOptions): string {
  checkDataDirPath(dataDir);
  const problem = existsSync(dataDir) ? null : utf16EnvFileProblem(process.env);
  if (problem !== null) throw wrongDirectory(`no new data directory is created, because ${problem}`);
  return resolve(dataDir);
}

/**
 * Replaces flag names in a message with option names, for example `--initial-cluster-state` with `initialClusterState`.
 */
export function withOptionNames(text: string): string {
  return text.replace(/--([a-z][a-z0-9-]*)/g, (written, flag: string) => {
    const option = flag.replace(/-([a-z])/g, (_dash, letter: string) => letter.toUpperCase());
    // Keep --data-dir, because messages use it in suggested shell commands.
    return option !== "dataDir" && Object.hasOwn(EMBEDDED_MEMBER, option) ? option : written;
  });
}

function nameOf({ name, initialCluster }: EmbeddedMemberOptions): string {
  if (name !== undefined) return name;
  if (initialCluster === undefined) return DEFAULT_NAME;
  throw storeErrors.invalidArgument(`name is missing: set it to one of ${namesIn(initialCluster)}`);
}

function ownUrls(name: string, cluster: readonly InitialMember[]): readonly string[] {
  const own = cluster.find((member) => member.name === name);
  if (own !== undefined) return own.peerUrls;
  throw storeErrors.invalidArgument(`name is "${name}", but initialCluster names ${namesIn(cluster)}: add this member`);
}

/** Rejects URLs that other machines cannot connect to: wildcard addresses and port 0. */
function rejectUnreachable(name: string, source: string, urls: readonly string[]): void {
  const wrong = urls.find((url) => {
    if (socketPathOf(url) !== null) return false;
    const { hostname, port } = new URL(url);
    return hostname === "0.0.0.0" || hostname === "[::]" || port === "0";
  });
  if (wrong === undefined) return;
  throw storeErrors.invalidArgument(
    `${name} contains "${wrong}" (set directly or taken from ${source}), which other machines cannot reach: use a specific address and port`,
  );
}

function namesIn(cluster: readonly InitialMember[]): string {
  return cluster.map(({ name }) => name).join(", ") || "nobody";
}

function formatUrls(urls: readonly string[]): string {
  return urls.join(", ") || "empty";
}
