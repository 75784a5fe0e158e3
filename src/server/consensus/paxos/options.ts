/** Validates the options specific to Multi-Paxos, in addition to those common to all engines. */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { checkOptions } from "../common/options.ts";
import type { EngineOptions } from "../engine.ts";
import { maxMembers } from "../membership.ts";

/** @throws QuorateError `CONFIG` with the option's name, its value and the valid range. */
export function checkPaxosOptions(options: EngineOptions): void {
  checkOptions(options);
  const size = options.flexibleQuorum?.phase2 ?? null;
  if (size === null || (Number.isInteger(size) && size >= 1 && size <= maxMembers)) return;
  const message = `flexibleQuorum.phase2 is ${size}: it must be an integer from 1 to ${maxMembers}, and the same on every member`;
  throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}
