/** The flags that `quorate serve` implements. etcd's other flags are in `ignored-flags.ts`. */

import { engineNames } from "../../server/consensus/engine-names.ts";
import { maxMembers } from "../../server/consensus/membership.ts";
import { ignoredFlag } from "./ignored-flags.ts";

interface IntegerKind {
  readonly type: "integer";
  readonly min: number;
  readonly max: number;
  readonly unit: string | undefined;
  /**
   * The wider range that etcd accepts. Within it, 0 selects the default if it is below `min`, and other out-of-range
   * values are clamped with a warning.
   */
  readonly accepts?: readonly [number, number];
  readonly negativeIsUnlimited?: boolean;
}

/** How a flag's text is read. */
export type FlagKind =
  | { readonly type: "text" | "path" | "list" }
  | { readonly type: "listen" | "advertise" }
  | { readonly type: "cluster" }
  | IntegerKind
  | { readonly type: "boolean" }
  | { readonly type: "choice"; readonly values: readonly string[]; readonly lenient?: boolean }
  | { readonly type: "retention" }
  | { readonly type: "duration"; readonly minMs: number; readonly maxMs: number };

export interface Flag {
  readonly name: string;
  readonly kind: FlagKind;
  /**
   * The default value in flag syntax. Undefined if there is none or it depends on other flags, as `help` then
   * describes.
   */
  readonly fallback?: string;
  readonly help: string;
}

const MIB = 1024 * 1024;
const GIB = 1024 * MIB;

const integer = (min: number, max: number, unit?: string): IntegerKind => ({ type: "integer", min, max, unit });
const clamped = (
  min: number,
  max: number,
  unit?: string,
  accepts: IntegerKind["accepts"] = [0, 2 ** 64],
): IntegerKind => ({ ...integer(min, max, unit), accepts });
const SIGNED = [-(2 ** 63), 2 ** 63] as const;
/** Returns the kind of a duration flag. Its maximum is 24 days, which is within the range of a timer. */
const duration = (minMs: number): FlagKind => ({ type: "duration", minMs, maxMs: 24 * 86_400_000 });
const list: FlagKind = { type: "list" };
const text: FlagKind = { type: "text" };
const path: FlagKind = { type: "path" };
const boolean: FlagKind = { type: "boolean" };
const choice = (...values: string[]): FlagKind => ({ type: "choice", values });

/**
 * Flags that are passed to the member only if set. The option's name is the flag's name in camelCase, plus `Ms` for a
 * duration.
 */
export const optionFlags: readonly Flag[] = [
  {
    name: "log-outputs",
    kind: list,
    fallback: "default",
    help: "log destinations: default, stderr, stdout, systemd/journal or file paths",
  },
  { name: "enable-log-rotation", kind: boolean, fallback: "false", help: "rotate the log file in --log-outputs" },
  {
    name: "log-rotation-config-json",
    kind: text,
    help: "JSON with maxsize (MB), maxage (days), maxbackups, localtime and compress",
  },
  {
    name: "metrics",
    kind: { type: "choice", values: ["basic", "extensive"], lenient: true },
    fallback: "basic",
    help: "extensive adds gRPC latency histograms",
  },
  { name: "cert-file", kind: path, help: "TLS certificate (PEM) for https:// client and metrics URLs" },
  { name: "key-file", kind: path, help: "private key for --cert-file" },
  {
    name: "trusted-ca-file",
    kind: path,
    help: "CA bundle (PEM); if set, clients must present a certificate that it verifies",
  },
  {
    name: "client-cert-auth",
    kind: boolean,
    help: "require client certificates, and take a certificate's common name as the user",
  },
  { name: "client-crl-file", kind: path, help: "revocation list for client certificates" },
  { name: "client-cert-allowed-hostname", kind: list, help: "accept only client certificates for one of these hosts" },
  { name: "auto-tls", kind: boolean, fallback: "false", help: "generate a self-signed certificate for client TLS" },
  { name: "peer-cert-file", kind: path, help: "TLS certificate (PEM) for https:// peer URLs" },
  { name: "peer-key-file", kind: path, help: "private key for --peer-cert-file" },
  { name: "peer-trusted-ca-file", kind: path, help: "CA bundle (PEM) for verifying peer certificates" },
  {
    name: "peer-client-cert-auth",
    kind: boolean,
    help: "require peer certificates; implied by --peer-trusted-ca-file",
  },
  {
    name: "peer-client-cert-file",
    kind: path,
    help: "certificate for outgoing peer connections (default: --peer-cert-file)",
  },
  { name: "peer-client-key-file", kind: path, help: "private key for --peer-client-cert-file" },
  { name: "peer-crl-file", kind: path, help: "revocation list for peer certificates" },
  { name: "peer-cert-allowed-cn", kind: list, help: "accept only peer certificates with one of these common names" },
  { name: "peer-cert-allowed-hostname", kind: list, help: "accept only peer certificates for one of these hosts" },
  {
    name: "peer-skip-client-san-verification",
    kind: boolean,
    help: "do not check a connecting peer's address against its certificate",
  },
  {
    name: "peer-auto-tls",
    kind: boolean,
    fallback: "false",
    help: "generate a self-signed certificate for peer TLS; peers are not authenticated",
  },
  {
    name: "self-signed-cert-validity",
    kind: clamped(1, 1000, "years"),
    fallback: "1",
    help: "validity of generated certificates in years",
  },
  { name: "cipher-suites", kind: list, help: "allowed TLS 1.2 cipher suites, by IANA name" },
  { name: "tls-min-version", kind: text, fallback: "TLS1.2", help: "minimum TLS version: TLS1.2 or TLS1.3" },
  { name: "tls-max-version", kind: text, fallback: "TLS1.3", help: "maximum TLS version: TLS1.2 or TLS1.3" },
  {
    name: "auth-token",
    kind: text,
    fallback: "simple",
    help: "simple, or jwt,pub-key=PATH,priv-key=PATH,sign-method=RS256,ttl=5m",
  },
  {
    name: "auth-token-ttl",
    kind: clamped(0, 2 ** 31, "seconds"),
    help: "seconds after which an unused simple token expires (default: tokens last 24 hours)",
  },
  { name: "audit-log", kind: path, help: "file that records the user, operation, key and verdict of requests" },
  { name: "cors", kind: list, help: "origins allowed to make cross-origin requests, or *" },
  { name: "host-whitelist", kind: list, help: "host names accepted in HTTP requests without TLS, or *" },
  { name: "enable-grpc-gateway", kind: boolean, fallback: "true", help: "serve the JSON gateway under /v3/" },
  {
    name: "grpc-keepalive-min-time",
    kind: duration(0),
    fallback: "5s",
    help: "minimum interval between a client's pings",
  },
  {
    name: "grpc-keepalive-interval",
    kind: duration(0),
    fallback: "2h",
    help: "idle time after which a client is pinged",
  },
  {
    name: "grpc-keepalive-timeout",
    kind: duration(0),
    fallback: "20s",
    help: "time to wait for the response to a ping",
  },
  {
    name: "warning-unary-request-duration",
    kind: duration(0),
    fallback: "0s",
    help: "log unary requests that take at least this long; 0 logs none",
  },
  { name: "socket-reuse-port", kind: boolean, fallback: "false", help: "set SO_REUSEPORT on listeners" },
  {
    name: "max-learners",
    kind: clamped(0, maxMembers, "members", SIGNED),
    fallback: "1",
    help: "maximum number of learners",
  },
  {
    name: "force-new-cluster",
    kind: boolean,
    fallback: "false",
    help: "keep the data and remove all other members, after a permanent loss of quorum",
  },
];

/** The cluster discovery flags. They apply only to a member that has no data yet. */
export const discoveryFlags: readonly Flag[] = [
  { name: "discovery-srv", kind: text, help: "domain whose SRV records list the initial members" },
  { name: "discovery-srv-name", kind: text, help: "suffix of the SRV service name" },
  { name: "discovery-endpoints", kind: list, help: "endpoints of the cluster that acts as discovery service" },
  { name: "discovery-token", kind: text, help: "name of the new cluster in the discovery service" },
  { name: "discovery-dial-timeout", kind: duration(1), fallback: "2s", help: "discovery service: connection timeout" },
  { name: "discovery-request-timeout", kind: duration(1), fallback: "5s", help: "discovery service: request timeout" },
  { name: "discovery-keepalive-time", kind: duration(1), fallback: "10s", help: "discovery service: ping interval" },
  { name: "discovery-keepalive-timeout", kind: duration(1), fallback: "6s", help: "discovery service: ping timeout" },
  { name: "discovery-insecure-transport", kind: boolean, fallback: "true", help: "discovery service: allow plaintext" },
  {
    name: "discovery-insecure-skip-tls-verify",
    kind: boolean,
    fallback: "false",
    help: "discovery service: do not verify its certificate",
  },
  { name: "discovery-cert", kind: path, help: "discovery service: client certificate" },
  { name: "discovery-key", kind: path, help: "discovery service: private key" },
  { name: "discovery-cacert", kind: path, help: "discovery service: CA bundle" },
  { name: "discovery-user", kind: text, help: "discovery service: username, or username:password" },
  { name: "discovery-password", kind: text, help: "discovery service: password" },
];

export const flags: readonly Flag[] = [
  { name: "name", kind: text, fallback: "default", help: "member name, unique in the cluster" },
  { name: "data-dir", kind: path, help: "data directory (default: <name>.quorate)" },
  {
    name: "listen-client-urls",
    kind: { type: "listen" },
    fallback: "http://localhost:2379",
    help: "URLs to listen on for client traffic",
  },
  {
    name: "advertise-client-urls",
    kind: { type: "advertise" },
    help: "client URLs to advertise (default: --listen-client-urls)",
  },
  {
    name: "listen-peer-urls",
    kind: { type: "listen" },
    fallback: "http://localhost:2380",
    help: "URLs to listen on for peer traffic",
  },
  {
    name: "initial-advertise-peer-urls",
    kind: { type: "advertise" },
    help: "peer URLs to advertise (default: --listen-peer-urls)",
  },
  {
    name: "listen-client-http-urls",
    kind: { type: "listen" },
    help: "URLs that serve only HTTP; --listen-client-urls then serve only gRPC",
  },
  { name: "listen-metrics-urls", kind: { type: "listen" }, help: "additional URLs that serve /metrics and /health" },
  {
    name: "initial-cluster",
    kind: { type: "cluster" },
    help: "comma-separated name=peer-url list of all members (default: this member only)",
  },
  {
    name: "initial-cluster-state",
    kind: choice("new", "existing"),
    fallback: "new",
    help: "bootstrap a new cluster, or join an existing one",
  },
  {
    name: "initial-cluster-token",
    kind: text,
    fallback: "quorate-cluster",
    help: "distinguishes clusters bootstrapped with the same URLs",
  },
  {
    name: "heartbeat-interval",
    kind: clamped(10, 10_000, "milliseconds", [1, 10_000]),
    fallback: "100",
    help: "milliseconds between leader heartbeats",
  },
  {
    name: "election-timeout",
    kind: clamped(50, 50_000, "milliseconds", [5, 50_000]),
    fallback: "1000",
    help: "milliseconds without a leader before an election starts; at least 5 heartbeats; if not set, a steady cluster waits only 350",
  },
  {
    name: "priority",
    kind: integer(0, 100),
    fallback: "0",
    help: "0 to 100; members with a higher priority are preferred as leader",
  },
  { name: "pre-vote", kind: boolean, fallback: "true", help: "always enabled; false is ignored with a warning" },
  {
    name: "lease-reads",
    kind: boolean,
    fallback: "false",
    help: "serve linearizable reads from the leader lease, skipping a heartbeat round; assumes bounded clock drift",
  },
  {
    name: "engine",
    kind: choice(...engineNames),
    help: "consensus protocol, fixed at bootstrap (default: raft)",
  },
  {
    name: "phase2-quorum",
    kind: integer(1, maxMembers, "members"),
    help: "paxos only, fixed at bootstrap: number of members that must persist a write; a smaller write quorum needs a larger election quorum (default: a majority)",
  },
  {
    name: "snapshot-count",
    kind: clamped(1, 100_000_000, "entries"),
    fallback: "100000",
    help: "log entries between snapshots",
  },
  {
    name: "snapshot-catchup-entries",
    kind: clamped(0, 100_000_000, "entries"),
    fallback: "5000",
    help: "log entries retained after a snapshot for slow followers",
  },
  {
    name: "quota-backend-bytes",
    kind: { ...clamped(0, 64 * GIB, "bytes", SIGNED), negativeIsUnlimited: true },
    fallback: String(2 * GIB),
    help: "live data size at which writes are rejected; 0 uses the default, a negative value the maximum",
  },
  {
    name: "history-budget-bytes",
    kind: integer(0, 64 * GIB, "bytes"),
    fallback: String(256 * MIB),
    help: "history size above which the oldest revisions are compacted; 0 is unlimited",
  },
  {
    name: "auto-compaction-mode",
    kind: choice("periodic", "revision"),
    fallback: "periodic",
    help: "retain history by age or by revision count",
  },
  {
    name: "auto-compaction-retention",
    kind: { type: "retention" },
    fallback: "0",
    help: "history to retain: a duration or number of hours (periodic), or a revision count; 0 applies only the history budget, and setting it also turns early compaction off",
  },
  {
    name: "max-request-bytes",
    kind: clamped(1024, 10 * MIB, "bytes"),
    fallback: String(1.5 * MIB),
    help: "maximum client request size",
  },
  {
    name: "max-txn-ops",
    kind: clamped(1, 1_000_000, "operations"),
    fallback: "128",
    help: "maximum operations per transaction",
  },
  {
    name: "max-concurrent-streams",
    kind: clamped(1, 4_294_967_295, "streams"),
    fallback: "4294967295",
    help: "maximum open streams per client connection",
  },
  {
    name: "watch-progress-notify-interval",
    kind: { type: "duration", minMs: 100, maxMs: 86_400_000 },
    fallback: "10m",
    help: "interval between progress notifications to idle watchers that request them",
  },
  {
    name: "strict-reconfig-check",
    kind: boolean,
    fallback: "true",
    help: "reject membership changes that would lose quorum",
  },
  { name: "log-level", kind: choice("debug", "info", "warn", "error"), fallback: "info", help: "minimum level to log" },
  {
    name: "log-format",
    kind: choice("json", "console"),
    fallback: "json",
    help: "format of log lines",
  },
  ...optionFlags,
  ...discoveryFlags,
];

/** This setting is accepted only on the command line and in the environment, not in the config file itself. */
export const CONFIG_FILE_FLAG = "config-file";

/** Returns a flag's environment variable: `listen-client-urls` becomes `QUORATE_LISTEN_CLIENT_URLS`. */
export function variableOf(name: string): string {
  return `QUORATE_${name.toUpperCase().replaceAll("-", "_")}`;
}

export function flagNamed(name: string): Flag | undefined {
  return flags.find((flag) => flag.name === name);
}

/**
 * Returns the current name of an implemented or ignored flag, or undefined if it is unknown. etcd dropped the
 * `experimental-` prefix from many flags.
 */
export function settingName(name: string): string | undefined {
  const current = name.replace(/^experimental-/, "").replace("snapshot-catch-up-", "snapshot-catchup-");
  return [current, name].find((candidate) => (flagNamed(candidate) ?? ignoredFlag(candidate)) !== undefined);
}
