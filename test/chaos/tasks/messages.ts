/** What a process of workers tells: one JSON value a line. */

/** That its workers have begun, or of one of its attempts. */
export type WorkerMessage = { readonly type: "ready" } | AttemptReport;

export interface AttemptReport {
  readonly task: string;
  readonly fence: number;
  readonly attempt: number;
  /** Of the checkpoint that it begins with; 0: there was none. Or, of one that was made, that one's. */
  readonly step: number;
  readonly type: "begun" | "checkpoint";
}

export interface WorkersSettings {
  readonly endpoints: readonly string[];
  /** In this process. */
  readonly workers: number;
  readonly capacity: number;
  readonly ttlMs: number;
  /** Tasks block after their first checkpoint, until the process is killed. */
  readonly stall?: boolean;
}

/** Tasks whose number this divides have checkpoints. */
export const CHECKPOINT_EVERY = 4;
export const STEPS = 3;
/** Tasks of a group are summed up by one that comes after them. */
export const GROUP_SIZE = 20;
