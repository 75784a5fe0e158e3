/** The plan of the workload for queues, tasks and schedules (`quorate simulate --work`). */

/** The operations of this workload. "lines" is a queue with message groups. */
export const workNames = ["queue", "lines", "tasks", "schedules"] as const;
export type WorkName = (typeof workNames)[number];

export interface WorkPlan {
  /** The number of partitions per queue. All clients use the same number. */
  readonly lanes: number;
  /** The number of message groups. */
  readonly keys: number;
  /** The number of attempts before a message is dead-lettered. */
  readonly attempts: number;
  /** The visibility timeout. If null, a consumer holds a message until its session ends. */
  readonly visibilityMs: number | null;
  readonly prefetch: number;
  /** The number of tasks that a worker runs concurrently. */
  readonly capacity: number;
  readonly eagerStart: boolean;
  /** The most tasks that a client submits at once, or undefined if it submits one at a time. */
  readonly burst?: number;
  /** Whether most workers and consumers have batch handlers. */
  readonly batches: boolean;
  /** The fraction of attempts that fail. */
  readonly failing: number;
  /** The maximum retry delay of a message, and the base retry delay of a task. */
  readonly retryMs: number;
  /** The fraction of sends and submissions whose deduplication ID is shared with another one. */
  readonly sharedIds: number;
  /** The fraction of operations that debounce, purge, schedule or transactionally submit a task. */
  readonly featureShare: number;
  /** The maximum queue length, or null for no limit. */
  readonly maxLength: number | null;
  /** Bytes of padding in each message. */
  readonly ballast: number;
  /** The longest time after which a consumer is closed and replaced. */
  readonly consumerLifeMs: number;
}
