/**
 * The entry point of the member's thread. Runs the member until it is stopped or fails. No module imports this file.
 */
import { parentPort, workerData } from "node:worker_threads";
import type { Logger } from "../../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../../errors.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { stayAlive } from "../../../shared/node/hold-process.ts";
import { nullLogger } from "../../../shared/node/logger.ts";
import { memoryLimits } from "../../../shared/node/memory-limit.ts";
import type { RunningMember } from "../assemble.ts";
import { GuardedDisk } from "../disk/guarded-disk.ts";
import { startMemberWithServer } from "../member.ts";
import { capacityOf, fitDataLimits, keyReserveBytes } from "../memory-budget.ts";
import { type CallTable, startServer } from "../server.ts";
import { serveSocket } from "../sharing/listener.ts";
import { isStandalone } from "../standalone.ts";
import { awaitLeadership } from "./first-election.ts";
import { PortServer } from "./port-server.ts";
import { type FromThread, type LogLevel, STOP, type ThreadConfig, type ToThread } from "./protocol.ts";
import { serializeError } from "./serialized-error.ts";
import { endStaleSessions } from "./stale-sessions.ts";

const SLOW_START_MS = 30_000;

const { options, logs, nodeFlags, calls, socketPath } = workerData as ThreadConfig;
const callTable = Promise.withResolvers<CallTable>();

function postToParent(message: FromThread): void {
  parentPort?.postMessage(message);
}

/** Reports the error and exits. In a worker, `process.exit` ends only the thread. */
function fail(error: unknown): void {
  postToParent({ is: "failed", error: serializeError(error) });
  process.exit(1);
}

process.on("uncaughtException", fail);

function logger(): Logger {
  const logAt =
    (level: LogLevel) =>
    (fields: Readonly<Record<string, unknown>>, message: string): void => {
      try {
        postToParent({ is: "log", level, fields, message });
      } catch {
        // A field could not be cloned, so send all fields as strings.
        const texts = Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)]));
        postToParent({ is: "log", level, fields: texts, message });
      }
    };
  if (!logs) return { ...nullLogger, error: logAt("error") };
  return { debug: logAt("debug"), info: logAt("info"), warn: logAt("warn"), error: logAt("error") };
}

async function start(): Promise<RunningMember> {
  const log = logger();
  const memory = memoryLimits(nodeFlags);
  const limits = fitDataLimits(options, memory);
  const capacityBytes = Math.floor(capacityOf(memory));
  if (limits.historyBudgetBytes === 0 || limits.quotaBackendBytes + limits.historyBudgetBytes > capacityBytes + 1) {
    const advice = "lower or omit them, or raise --max-old-space-size and the container's memory limit";
    log.warn(
      { ...limits, capacityBytes },
      `quotaBackendBytes and historyBudgetBytes allow more than the ${capacityBytes} bytes that fit into memory: ${advice}`,
    );
  }
  const disk = new GuardedDisk();
  const member = await startMemberWithServer(
    { ...options, ...limits, logger: log },
    (serverOptions) =>
      startServer({
        ...serverOptions,
        extraListener: (table) => {
          callTable.resolve(table);
          return new PortServer({ ...table, port: calls, clock: serverOptions.environment.clock });
        },
      }),
    { memory, disk, keyReserveBytes: keyReserveBytes(options, memory), hasFittedQuota: !options.quotaBackendBytes },
  );
  const { voters, learners } = member.replica.status().engine.membership;
  const members = voters.length + learners.length;
  if (members > 1 && options.listenPeerUrls.length === 0) {
    await member.stop({ handOver: false });
    throw new QuorateError(
      "INVALID_ARGUMENT",
      GrpcStatus.invalidArgument,
      `${socketPath === null ? "listenPeerUrls is missing" : "shared: true needs a single member"}: ` +
        `${options.dataDir} belongs to a cluster of ${members} members, whose peers must be able to reach this one`,
    );
  }
  // A single member becomes leader immediately, so wait for that here and spare the first calls the delay. In a larger
  // cluster, the peers may take a long time to start.
  if (members === 1) await stayAlive(awaitLeadership(member, disk, options.dataDir));
  if (isStandalone(options)) await stayAlive(endStaleSessions(member.replica, log));
  return member;
}

/** A disk call that hangs cannot be interrupted, and may still succeed, so a slow start is only reported. */
function reportSlowStart(): void {
  logger().error(
    {},
    `the member in ${options.dataDir} has not started after ${SLOW_START_MS / 1000} s; unless it has much data to load, check that its disk and its peers respond`,
  );
}

/**
 * Converts a system error during startup to DATA_DIR. Such errors come from the disk, because listen failures are
 * already QuorateErrors.
 */
function toStartupError(error: unknown): unknown {
  if (!isError(error) || !("syscall" in error)) return error;
  const message = `cannot use ${options.dataDir} as data directory: ${error.message}; choose a writable directory`;
  return new QuorateError("DATA_DIR", GrpcStatus.failedPrecondition, message, { cause: error });
}

async function run(): Promise<void> {
  const slowStart = nodeClock.after(SLOW_START_MS, reportSlowStart);
  const member = await start();
  slowStart.cancel();
  void member.failed.then(fail);
  const closeSocket =
    socketPath === null ? null : await serveSocket(socketPath, await callTable.promise, options.maxConcurrentStreams);
  const handle = async (message: ToThread): Promise<void> => {
    // Close the socket first, because a stopping member rejects writes with an error that leaves their outcome unknown.
    await closeSocket?.();
    if (message === STOP) {
      await member.stop();
      process.exit(0);
    }
    Atomics.store(message.drained, 0, 1);
    Atomics.notify(message.drained, 0);
  };
  parentPort?.on("message", (message: ToThread) => void handle(message).catch(fail));
  postToParent({ is: "started" });
}

// No top-level await: the package runs this file as a script (see worker-script.ts).
run().catch((error: unknown) => {
  postToParent({ is: "refused", error: serializeError(toStartupError(error)) });
  process.exit(1);
});
