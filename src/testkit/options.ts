import { date } from "../client/context/dates.ts";
import type { Logger } from "../environment.ts";
import { GrpcStatus, QuorateError } from "../errors.ts";
import { engines } from "../server/consensus/engines.ts";
import { checkOptions, type Rule, type Spec } from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";
import { nullLogger } from "../shared/node/logger.ts";
import type { ClockMode } from "./test-time.ts";

/** Options for `testCluster`. */
export interface TestClusterOptions {
  /** Number of members, from 1 to 9. Default: 3. */
  readonly members?: number;
  /** With `free` (default), virtual time follows real time. With `manual`, advance it with `advance` and `play`. */
  readonly clock?: ClockMode;
  /** The cluster's date when `testCluster` resolves, from 1970 to 2199. Default: a fixed time on 14 November 2023. */
  readonly startDate?: Date;
  /** Makes `Date` show the cluster's time in handlers and steps. Other code keeps its time. Default: true. */
  readonly virtualDate?: boolean;
  /** Consensus engine: `raft` (default), `paxos` or `zab`. */
  readonly engine?: string;
  /** Seed for all randomness, including delays, elections and IDs. Default: 1. */
  readonly seed?: number;
  /** Receives the members' log messages. By default they are discarded. */
  readonly logger?: Logger;
}

export type ClusterSettings = Required<Omit<TestClusterOptions, "startDate">> & {
  readonly startDate: Date | undefined;
  /** The members' quota, for Quorate's own tests of a full store. */
  readonly quotaBytes?: number;
};

const MAX_MEMBERS = 9;
const MAX_START_MS = Date.UTC(2200, 0);

const validStart: Rule = (value, call, name) => {
  const start = date(value, call, name);
  if (Number(start) >= 0 && Number(start) < MAX_START_MS) return start;
  throw invalid(`${call}: ${name} is ${(start as Date).toISOString()}: give a date in the years 1970 to 2199`);
};

const TEST_CLUSTER: Spec<TestClusterOptions> = {
  members: is.integer(1, MAX_MEMBERS),
  clock: is.oneOf("free", "manual"),
  startDate: validStart,
  virtualDate: is.boolean,
  engine: is.oneOf(...engines.keys()),
  seed: is.safeInteger,
  logger: is.logger,
};

/**
 * Validates the options and fills in the defaults.
 *
 * @throws QuorateError `INVALID_ARGUMENT` naming the invalid option
 */
export function resolveOptions(options: TestClusterOptions): ClusterSettings {
  options = checkOptions("testCluster", options, TEST_CLUSTER);
  const { members = 3, clock = "free", engine = "raft", seed = 1, logger = nullLogger } = options;
  const { startDate, virtualDate = true } = options;
  return { members, clock, startDate, virtualDate, engine, seed, logger };
}

export function invalid(message: string): QuorateError {
  return new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, message);
}
