/** What a client's workers or processors of one task type, queue or consumer group share. */
import type { Clock } from "../../environment.ts";
import { FailureLog } from "./failure-log.ts";
import { RunningWorkers } from "./running-workers.ts";

export class HandlerState {
  readonly clock: Clock;
  /** The task type, queue or consumer group, such as `queue "mail"`. */
  readonly source: string;
  readonly workers: RunningWorkers;
  readonly failureLog: FailureLog;

  constructor(clock: Clock, source: string) {
    this.clock = clock;
    this.source = source;
    this.workers = new RunningWorkers(clock, source);
    this.failureLog = new FailureLog(clock, source);
  }
}
