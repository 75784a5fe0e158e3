/** What programs do with queues, tasks and schedules (`quorate simulate --work`), drawn from the seed. */

export const workNames = ["queue", "lines", "tasks", "schedules"] as const;
export type WorkName = (typeof workNames)[number];

export interface WorkPlan {
  /** Of the queues; the same for all programs. */
  readonly lanes: number;
  /** Keys of messages that come in their order. */
  readonly keys: number;
  /** How often a message is begun before it is a dead letter. */
  readonly attempts: number;
  /** How long a message is held; null: as long as the session lives. */
  readonly visibilityMs: number | null;
  readonly prefetch: number;
  /** Tasks that a worker does at once. */
  readonly capacity: number;
  /** The share of attempts that fail. */
  readonly failing: number;
  /** Longest pause until something that failed is tried again. */
  readonly retryMs: number;
  /** The share of sends and submits with an id that others use, too. */
  readonly sharedIds: number;
  /** Messages that a queue takes; null: any number. */
  readonly maxLength: number | null;
  /** Bytes that a message has beside what it says. */
  readonly ballast: number;
  /** The timeout of each `receive`. */
  readonly receiveMs: number;
  /** The longest time after which a consumer is closed and replaced. */
  readonly consumerLifeMs: number;
  /** How often a sender continues with a steady flow of single messages, and the longest pause within it. */
  readonly steadyFlow: { readonly chance: number; readonly pauseMs: number };
}
