/** Validates engine options before an engine is created. */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { EngineOptions } from "../engine.ts";

function checkOption(condition: boolean, message: string): void {
  if (!condition) throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}

const positiveOptions = [
  "electionTimeoutMs",
  "heartbeatIntervalMs",
  "diskStallMs",
  "maxMessageBytes",
  "maxInflightMessages",
  "maxInflightBytes",
  "maxUncommittedBytes",
] as const;

/** @throws QuorateError `CONFIG` with the invalid option, its value and the allowed range. */
export function checkOptions(options: EngineOptions): void {
  const { id, electionTimeoutMs, heartbeatIntervalMs, clockDriftMs, leaseReads, priority } = options;
  checkOption(id > 0n && id < 1n << 64n, `member id ${id} must be from 1 to 2^64-1`);
  for (const option of positiveOptions) {
    const value = options[option];
    checkOption(Number.isFinite(value) && value > 0, `${option} is ${value}: it must be a number above 0`);
  }
  checkOption(
    electionTimeoutMs >= 2 * heartbeatIntervalMs,
    `electionTimeoutMs is ${electionTimeoutMs}: it must be at least twice heartbeatIntervalMs (${heartbeatIntervalMs}); ten times is recommended`,
  );
  checkOption(electionTimeoutMs < 2 ** 31, `electionTimeoutMs is ${electionTimeoutMs}: it must be below 2^31`);
  checkOption(
    Number.isFinite(clockDriftMs) && clockDriftMs >= 0,
    `clockDriftMs is ${clockDriftMs}: it must be 0 or more`,
  );
  checkOption(
    !leaseReads || clockDriftMs < electionTimeoutMs - heartbeatIntervalMs,
    `clockDriftMs is ${clockDriftMs}: with leaseReads it must be below electionTimeoutMs - heartbeatIntervalMs (${electionTimeoutMs - heartbeatIntervalMs})`,
  );
  checkOption(
    Number.isInteger(priority) && Math.abs(priority) < 2 ** 31,
    `priority is ${priority}: it must be an integer between -2^31 and 2^31`,
  );
}
