import type { Command } from "commander";
import { nodeIdentity } from "../../client/connection/node-identity.ts";
import { processLabel } from "../../client/connection/process-identity.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { backendsHelp, type Feature } from "../backends/table.ts";
import { setHelp } from "../commands/help.ts";
import { usageError } from "../failure.ts";
import { duration, durationOption } from "../parse-arguments.ts";

/** The parsed options shared by `lock`, `semaphore` and `elect`. */
export interface HoldOptions {
  /** The lease TTL in milliseconds: how long other clients wait if this process dies. */
  readonly ttl: number;
  /** The acquisition timeout in milliseconds. 0 tries once without waiting, and undefined waits indefinitely. */
  readonly timeout?: number;
  /** Milliseconds between SIGTERM and SIGKILL when ownership is about to be lost. Defaults to a third of the TTL. */
  readonly grace?: number;
  readonly label: string;
}

export interface HoldHelp {
  readonly feature: Feature;
  readonly description: string;
  readonly examples: readonly string[];
  /** Help text for `--timeout`. The default text suits subcommands that support `--timeout 0`. */
  readonly timeoutHelp?: string;
}

/** Adds the options and help text shared by `lock`, `semaphore` and `elect`. */
export function addHoldOptions(
  command: Command,
  { feature, description, examples, timeoutHelp = DEFAULT_TIMEOUT_HELP }: HoldHelp,
): Command {
  command
    .addOption(
      durationOption("--ttl <duration>", "lease TTL: how long other clients wait if this process dies", "10s", 1_000),
    )
    .option("--timeout <duration>", `${timeoutHelp} (default: no limit)`, duration(0))
    .option(
      "--grace <duration>",
      "time between SIGTERM and SIGKILL, at most half of --ttl (default: a third of --ttl)",
      duration(0),
    )
    .option("--label <text>", "label for this client in --list output", processLabel(nodeIdentity()));
  return setHelp(command, description, examples)
    .addHelpText("after", backendsHelp(feature))
    .addHelpText("after", holdHelp);
}

const DEFAULT_TIMEOUT_HELP = "maximum time to wait; 0 tries once without waiting";
const holdHelp = `
The command runs in its own process group, with QUORATE_FENCE (the fencing
token), QUORATE_LOCK_NAME, QUORATE_LOCK_KEY and QUORATE_LEASE set. SIGINT,
SIGTERM and SIGHUP are forwarded to it. Without a command, quorate prints the
fencing token and keeps ownership until Ctrl-C.

If the lease cannot be renewed, the group gets SIGTERM, then SIGKILL after
--grace and before the lease expires. SIGKILL is sent even if quorate itself is
stopped or killed. Processes still in the group when the command exits are
terminated before the release. This does not cover processes that leave the
group (daemons, setsid) or a suspended machine, so the protected resource should
reject fencing tokens lower than the highest it has seen.

The exit code is that of the command (128+N if signal N killed it), or:
  2      invalid arguments
  69     cluster unreachable or request rejected; the command was not run
  74     ownership was lost, and the command was terminated
  75     not acquired within --timeout; the command was not run
  126    the command could not be executed
  127    command not found
  128+N  interrupted by signal N while waiting`;

/**
 * The safety margin between SIGKILL and the lease deadline, as a fraction of the TTL. On a busy machine, killed
 * processes take some time to exit.
 */
export const KILL_MARGIN_FRACTION = 0.05;

/**
 * @throws QuorateError USAGE if `--grace` exceeds half of the TTL, which would leave too little time to renew the lease
 */
export function graceOf({ ttl, grace }: HoldOptions): number {
  if (grace === undefined) return ttl / 3;
  if (grace <= ttl / 2) return grace;
  throw usageError(
    `--grace ${formatDuration(grace)} is more than half of --ttl ${formatDuration(ttl)}: increase --ttl, or reduce --grace`,
  );
}
