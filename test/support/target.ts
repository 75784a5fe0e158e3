/**
 * Selects the server that the suites run against: Quorate, or a real etcd (`QUORATE_TEST_TARGET=etcd`). A suite that
 * also passes on etcd is known to rely only on etcd's behaviour. `QUORATE_TEST_ENGINE=paxos` selects Quorate's
 * consensus engine.
 */
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { CURRENT_ETCD, CURRENT_ETCD_PATH } from "./current-etcd.ts";
import { ETCD, missing } from "./programs.ts";

/** The targets that run a real etcd: `etcd` is Debian's version 3.4, and `etcd-current` is version 3.7. */
export const ETCD_TARGETS = ["etcd", "etcd-current"] as const;

export type TargetName = "quorate" | (typeof ETCD_TARGETS)[number];

export interface MemberSettings {
  readonly name: string;
  readonly dataDir: string;
  readonly listenClientUrl: string;
  readonly listenPeerUrl: string;
  /** The URL that the other members connect to. It differs from `listenPeerUrl` if there is a proxy in between. */
  readonly advertisePeerUrl: string;
  readonly initialCluster: string;
  readonly initialClusterState: "new" | "existing";
  readonly token: string;
  /** Quorate's consensus engine, or null for the default. */
  readonly engine: string | null;
  /** Path of the `quorate` script. Default: the one in this checkout. */
  readonly bin?: string | undefined;
  /** Additional flags that both Quorate and etcd accept, such as `--snapshot-count=1000`. */
  readonly flags: readonly string[];
}

export interface Command {
  readonly file: string;
  readonly args: readonly string[];
}

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

/** Returns the target that QUORATE_TEST_TARGET names. Default: Quorate. */
export function targetFromEnvironment(): TargetName {
  const name = process.env["QUORATE_TEST_TARGET"] ?? "quorate";
  if (name !== "quorate" && name !== "etcd" && name !== "etcd-current") {
    throw new Error(`QUORATE_TEST_TARGET is "${name}": use "quorate", "etcd" or "etcd-current"`);
  }
  return name;
}

/**
 * Returns the reason to skip a target's tests, or false if its server is installed. `target` defaults to
 * QUORATE_TEST_TARGET.
 */
export function missingTarget(target: string | undefined = process.env["QUORATE_TEST_TARGET"]): string | false {
  if (target === "etcd") return missing(ETCD);
  return target === "etcd-current" && missing(CURRENT_ETCD);
}

/** Returns the consensus engine for new Quorate clusters (`QUORATE_TEST_ENGINE=paxos`), or null for the default. */
export function engineFromEnvironment(): string | null {
  return process.env["QUORATE_TEST_ENGINE"] ?? null;
}

/** Returns the command that runs one member in the foreground. */
export function serveCommand(target: TargetName, member: MemberSettings): Command {
  const args = [
    "--name",
    member.name,
    "--data-dir",
    member.dataDir,
    "--listen-client-urls",
    member.listenClientUrl,
    "--advertise-client-urls",
    member.listenClientUrl,
    "--listen-peer-urls",
    member.listenPeerUrl,
    "--initial-advertise-peer-urls",
    member.advertisePeerUrl,
    "--initial-cluster",
    member.initialCluster,
    "--initial-cluster-state",
    member.initialClusterState,
    "--initial-cluster-token",
    member.token,
    ...member.flags,
  ];
  switch (target) {
    case "etcd":
      return { file: "etcd", args: [...args, "--logger", "zap", "--log-level", "warn"] };
    case "etcd-current":
      return { file: CURRENT_ETCD_PATH, args: [...args, "--log-level", "warn"] };
    case "quorate":
      if (member.engine !== null) args.push("--engine", member.engine);
      return { file: process.execPath, args: [member.bin ?? join(root, "bin", "quorate"), "serve", ...args] };
  }
}
