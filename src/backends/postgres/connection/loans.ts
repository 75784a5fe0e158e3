/** What the pool records about its connections and their users. */
import type { PoolCall } from "../../../client/connection/overload/pool-queue.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Connection } from "./pg.ts";
import type { Outcome } from "./queueing.ts";

/** In the order of priority. A background statement is a call, and only calls count towards the pool's size. */
export const QUEUES = ["lease", "call", "background", "longPoll"] as const;
export type QueueName = (typeof QUEUES)[number];
export type Purpose = Exclude<QueueName, "background">;

export interface Loan {
  readonly queue: QueueName;
  readonly purpose: Purpose;
  /** It may be replaced while it opens. */
  connection: Connection;
  /** Null if the connection was open already. */
  readonly opened: Promise<void> | null;
  readonly since: number;
  /** The calls that wait for its statement. Only the last to give up abandons it. */
  callers: number;
  running?: Promise<unknown>;
}

/** A part in the statement of another call. */
export interface Share {
  readonly loan: Loan;
  readonly outcome: Promise<Outcome<unknown>>;
}

export interface Waiter extends PromiseWithResolvers<Loan | Share>, PoolCall {
  readonly ctx: OperationContext;
  readonly overdueAt: number;
}

export interface Idle {
  readonly connection: Connection;
  readonly since: number;
}
