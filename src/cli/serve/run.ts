/**
 * A member as a process: starts it, tells how it is, stops it on a signal, and ends the process with a code that says
 * how it went: 0 stopped as asked, 1 failed while running, 2 could not start as configured.
 */

import type { Logger } from "../../environment.ts";
import { InvariantViolation, isError, QuorateError } from "../../errors.ts";
import type { RunningMember, StopOptions } from "../../server/member/assemble.ts";
import type { MemberOptions } from "../../server/member/member-options.ts";
import { memoryWarning } from "../../server/member/memory-budget.ts";
import { cgroupMemoryLimit } from "../../server/member/memory-limit.ts";
import { QUORATE_VERSION } from "../../server/member/version.ts";
import { addressText, readAddress } from "../../shared/wire/urls.ts";
import { isStopAll, type ReportToParent } from "../dev/reports.ts";
import { ExitCode, oneLine } from "../failure.ts";
import { SignalGate } from "../shutdown-signals.ts";
import type { Terminal } from "../terminal.ts";
import { compileSooner } from "./compiler.ts";
import type { LogLevel, ServeConfig } from "./config.ts";
import { openLogOutputs } from "./log-outputs.ts";
import { createLogger } from "./logger.ts";
import { type JoiningReplica, joined } from "./readiness.ts";
import { logReady, logSettings } from "./startup-log.ts";

/** What `startMember` gives, as far as it is needed here. */
export type ServedMember = Pick<
  RunningMember,
  "memberId" | "clusterId" | "clientAddresses" | "peerAddresses" | "failed" | "stop"
> & {
  readonly replica: JoiningReplica;
};

export interface ServeSurroundings {
  readonly terminal: Terminal;
  readonly startMember: (options: MemberOptions) => Promise<ServedMember>;
  /** Whether to tell the parent process (`quorate dev`) how it goes, and to stop when it says so or is gone. */
  readonly reports: boolean;
  /** Messages about the configuration. They are logged at every log level. */
  readonly notices?: readonly (readonly [level: LogLevel, message: string])[];
}

/** Longer than a member needs to hand leadership over and to write what is left. */
const STOP_LIMIT_MS = 15_000;

/** Never returns normally while the member runs: the process ends in here. */
export async function runServe(
  config: ServeConfig,
  { terminal, startMember, reports, notices = [] }: ServeSurroundings,
): Promise<never> {
  const {
    logLevel,
    logFormat,
    logOutputs: _outputs,
    enableLogRotation: _rotate,
    logRotationConfigJson: _rotation,
    ...options
  } = config;
  const write = openLogOutputs(config);
  const logger = createLogger({ level: logLevel, format: logFormat, write });
  if (notices.length > 0) {
    const unfiltered = createLogger({ level: "info", format: logFormat, write });
    for (const [level, message] of notices) unfiltered[level]({}, message);
  }
  const tooLittleMemory = reports ? null : memoryWarning(config, cgroupMemoryLimit());
  if (tooLittleMemory !== null) logger.warn({}, tooLittleMemory);
  const signals = new SignalGate(["SIGTERM", "SIGINT"]);
  const fail = (code: ExitCode, line: string): never => {
    terminal.err(`quorate: ${line}\n`);
    process.exit(code);
  };
  process.on("uncaughtException", (error: Error) => {
    logger.error({ stack: error.stack }, oneLine(error));
    fail(ExitCode.failed, `member ${config.name} stopped: ${oneLine(error)}`);
  });

  // Before there is a member there is nothing to hand over or to write.
  signals.onFirst(() => process.exit(ExitCode.ok));
  let clusterStops = (): void => process.exit(ExitCode.ok);
  if (reports) {
    process.once("disconnect", () => clusterStops());
    process.on("message", (message) => {
      if (isStopAll(message)) clusterStops();
    });
  }
  let member: ServedMember;
  try {
    member = await startMember({ ...options, logger });
  } catch (error) {
    // An operator who logs elsewhere may never see standard error.
    if (config.logOutputs?.some((name) => name !== "default" && name !== "stderr"))
      logger.error({}, startFault(error, config));
    return fail(isConfigurationFault(error) ? ExitCode.usage : ExitCode.failed, startFault(error, config));
  }

  logSettings(logger, config);
  compileSooner();
  const send: ReportToParent = (report) => {
    if (reports && process.connected) process.send?.(report);
  };
  logger.info(
    {
      version: QUORATE_VERSION,
      member: member.memberId,
      cluster: member.clusterId,
      clients: member.clientAddresses.map(addressText),
      peers: member.peerAddresses.map(addressText),
    },
    `member ${config.name} is ready for clients`,
  );
  send({ type: "started", memberId: member.memberId.toString(16) });
  const tellLeadership = (): void => {
    const { leader, epoch } = member.replica.status().engine;
    send({ type: "leadership", leader: leader.toString(16), epoch });
  };
  member.replica.onStatusChange(tellLeadership);
  tellLeadership();
  void joined(member.replica, config).then(async () => {
    logReady(logger, config);
    if (process.env["NOTIFY_SOCKET"] && !reports) await (await import("./systemd.ts")).notifyReady(logger);
  });

  const stopAsked = new Promise<{ readonly on: string; readonly handOver: boolean }>((resolve) => {
    signals.onFirst((signal) => resolve({ on: signal, handOver: true }));
    clusterStops = () => resolve({ on: "shutdown of quorate dev", handOver: false });
  });
  const outcome = await Promise.race([stopAsked, member.failed]);
  if (isError(outcome)) {
    logger.error({ stack: outcome.stack }, oneLine(outcome));
    return fail(ExitCode.failed, `member ${config.name} stopped: ${oneLine(outcome)}`);
  }
  logger.info({}, `stopping on ${outcome.on}`);
  return process.exit(await stopWithin(member, { handOver: outcome.handOver }, logger));
}

async function stopWithin(member: ServedMember, how: StopOptions, logger: Logger): Promise<ExitCode> {
  const limit = setTimeout(() => {
    logger.error({}, `shutdown timed out after ${STOP_LIMIT_MS / 1000} s: exiting; acknowledged writes are safe`);
    process.exit(ExitCode.failed);
  }, STOP_LIMIT_MS);
  try {
    await member.stop(how);
    logger.info({}, "stopped");
    return ExitCode.ok;
  } catch (error) {
    logger.error({ error }, `could not stop cleanly: ${oneLine(error)}`);
    return ExitCode.failed;
  } finally {
    clearTimeout(limit);
  }
}

/** Whether the user can do something about it, rather than we. */
function isConfigurationFault(error: unknown): boolean {
  if (error instanceof InvariantViolation) return false;
  return error instanceof QuorateError || (isError(error) && "code" in error);
}

/** An address that cannot be listened on is named by its flag. */
function startFault(error: unknown, config: ServeConfig): string {
  const line = oneLine(error);
  const port = systemErrorPort(error);
  if (port === null) return line;
  const lists = [
    ["--listen-client-urls", config.listenClientUrls],
    ["--listen-client-http-urls", config.listenClientHttpUrls],
    ["--listen-peer-urls", config.listenPeerUrls],
    ["--listen-metrics-urls", config.listenMetricsUrls],
  ] as const;
  const owner = lists.find(([, urls]) =>
    urls?.map(readAddress).some((address) => typeof address !== "string" && address.port === port),
  );
  return owner === undefined ? line : `${owner[0]}: ${line}`;
}

function systemErrorPort(error: unknown): number | null {
  if (!isError(error)) return null;
  if ("port" in error && typeof error.port === "number") return error.port;
  return systemErrorPort(error.cause);
}
