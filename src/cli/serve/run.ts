/**
 * Runs a member as a process: starts it, reports its status, and stops it on a signal. The exit code is 0 after a
 * requested shutdown, 1 after a failure, and 2 if the configuration prevented the start.
 */

import type { Logger } from "../../environment.ts";
import { InvariantViolation, isError, QuorateError } from "../../errors.ts";
import type { RunningMember, StopOptions } from "../../server/member/assemble.ts";
import type { MemberOptions } from "../../server/member/member-options.ts";
import { memoryWarning } from "../../server/member/memory-budget.ts";
import { QUORATE_VERSION } from "../../server/member/version.ts";
import { loggerForDataDir } from "../../shared/arguments/data-dir-logger.ts";
import { cutAtKeyText } from "../../shared/arguments/secret-text.ts";
import { cgroupMemoryLimit } from "../../shared/node/memory-limit.ts";
import { addressText, readAddress } from "../../shared/wire/urls.ts";
import { isStopAll, type ReportToParent } from "../dev/reports.ts";
import { ExitCode, oneLine } from "../failure.ts";
import { ShutdownSignals } from "../shutdown-signals.ts";
import type { Terminal } from "../terminal.ts";
import type { LogLevel, ServeConfig } from "./config.ts";
import { openLogOutputs } from "./log-outputs.ts";
import { flushLogs } from "./log-writer.ts";
import { createLogger } from "./logger.ts";
import { isRemoval, preventsEveryStart } from "./permanent-failure.ts";
import { type JoiningReplica, waitUntilJoined } from "./readiness.ts";
import { logReady, logSettings } from "./startup-log.ts";
import { compileSooner } from "./v8-flags.ts";

/** The parts of `RunningMember` that this module uses. */
export type ServedMember = Pick<
  RunningMember,
  "memberId" | "clusterId" | "clientAddresses" | "peerAddresses" | "failed" | "stop"
> & {
  readonly replica: JoiningReplica;
};

export interface ServeContext {
  readonly terminal: Terminal;
  readonly startMember: (options: MemberOptions) => Promise<ServedMember>;
  /**
   * Whether to report status to the parent process (`quorate dev`), and to stop when the parent requests it or exits.
   */
  readonly reportToParent: boolean;
  /** Whether a failure that a restart cannot fix has the exit code `ExitCode.permanent`. */
  readonly isSupervised?: boolean;
  /** Messages about the configuration. They are logged at every log level. */
  readonly notices?: readonly (readonly [level: LogLevel, message: string])[];
}

/** Longer than a member needs to transfer leadership and finish its pending writes. */
const STOP_TIMEOUT_MS = 15_000;

/** Runs the member until it stops, and then exits the process. Never resolves. */
export async function runServe(
  config: ServeConfig,
  { terminal, startMember, reportToParent, isSupervised = false, notices = [] }: ServeContext,
): Promise<never> {
  const {
    logLevel,
    logFormat,
    logOutputs: _outputs,
    enableLogRotation: _rotate,
    logRotationConfigJson: _rotation,
    hasDefaultQuota = false,
    ...options
  } = config;
  const write = openLogOutputs(config);
  const logger = loggerForDataDir(config.dataDir, createLogger({ level: logLevel, format: logFormat, write }));
  if (notices.length > 0) {
    const unfiltered = createLogger({ level: "info", format: logFormat, write });
    for (const [level, message] of notices) unfiltered[level]({}, message);
  }
  const tooLittleMemory = reportToParent ? null : memoryWarning(config, cgroupMemoryLimit());
  if (tooLittleMemory !== null) logger.warn({}, tooLittleMemory);
  const signals = new ShutdownSignals(["SIGTERM", "SIGINT"]);
  const fail = (code: ExitCode, line: string): never => {
    flushLogs();
    terminal.err(`quorate: ${cutAtKeyText(line)}\n`);
    process.exit(code);
  };
  process.on("uncaughtException", (error: Error) => {
    logger.error({ stack: error.stack }, oneLine(error));
    fail(ExitCode.failed, `member ${config.name} stopped: ${oneLine(error)}`);
  });

  // Until the member has started, there is no leadership to transfer and nothing to flush, so exit immediately.
  signals.onFirst(() => process.exit(ExitCode.ok));
  let onClusterShutdown = (): void => process.exit(ExitCode.ok);
  if (reportToParent) {
    process.once("disconnect", () => onClusterShutdown());
    process.on("message", (message) => {
      if (isStopAll(message)) onClusterShutdown();
    });
  }
  let member: ServedMember;
  try {
    member = await startMember({ ...options, ...(hasDefaultQuota ? { quotaBackendBytes: 0 } : {}), logger });
  } catch (error) {
    // Also log the error, because an operator who sends logs elsewhere may never see standard error.
    if (config.logOutputs?.some((name) => name !== "default" && name !== "stderr"))
      logger.error({}, formatStartError(error, config));
    if (isSupervised && preventsEveryStart(error)) return fail(ExitCode.permanent, formatStartError(error, config));
    return fail(isConfigurationError(error) ? ExitCode.usage : ExitCode.failed, formatStartError(error, config));
  }

  logSettings(logger, config);
  compileSooner();
  const send: ReportToParent = (report) => {
    if (reportToParent && process.connected) process.send?.(report);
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
  const reportLeadership = (): void => {
    const { leader, epoch } = member.replica.status().engine;
    send({ type: "leadership", leader: leader.toString(16), epoch });
  };
  member.replica.onStatusChange(reportLeadership);
  reportLeadership();
  void waitUntilJoined(member.replica, config).then(async () => {
    logReady(logger, config);
    if (process.env["NOTIFY_SOCKET"] && !reportToParent) await (await import("./systemd.ts")).notifyReady(logger);
  });

  const stopRequested = new Promise<{ readonly on: string; readonly handOver: boolean }>((resolve) => {
    signals.onFirst((signal) => resolve({ on: signal, handOver: true }));
    onClusterShutdown = () => resolve({ on: "shutdown of quorate dev", handOver: false });
  });
  const outcome = await Promise.race([stopRequested, member.failed]);
  if (isError(outcome)) {
    logger.error({ stack: outcome.stack }, oneLine(outcome));
    const code = isSupervised && isRemoval(outcome) ? ExitCode.permanent : ExitCode.failed;
    return fail(code, `member ${config.name} stopped: ${oneLine(outcome)}`);
  }
  logger.info({}, `stopping on ${outcome.on}`);
  return process.exit(await stopWithTimeout(member, { handOver: outcome.handOver }, logger));
}

async function stopWithTimeout(member: ServedMember, options: StopOptions, logger: Logger): Promise<ExitCode> {
  const timer = setTimeout(() => {
    logger.error({}, `shutdown timed out after ${STOP_TIMEOUT_MS / 1000} s: exiting; acknowledged writes are safe`);
    process.exit(ExitCode.failed);
  }, STOP_TIMEOUT_MS);
  try {
    await member.stop(options);
    logger.info({}, "stopped");
    return ExitCode.ok;
  } catch (error) {
    logger.error({ error }, `could not stop cleanly: ${oneLine(error)}`);
    return ExitCode.failed;
  } finally {
    clearTimeout(timer);
  }
}

/** Returns true if the error is one that the operator can fix, rather than a bug in Quorate. */
function isConfigurationError(error: unknown): boolean {
  if (error instanceof InvariantViolation) return false;
  return error instanceof QuorateError || (isError(error) && "code" in error);
}

/** Formats a startup error. If an address could not be bound, the message starts with the flag that set it. */
function formatStartError(error: unknown, config: ServeConfig): string {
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
