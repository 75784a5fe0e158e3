/** The bounds of an exhaustive run, which explores every possible event within them in every order. */
import type { Model, ModelVote } from "./model.ts";

/**
 * The network model.
 *
 * - `lossy`: each message may be delivered at any time, in any order, repeatedly or never. Timers may expire at any
 *   time.
 * - `reliable`: each message is delivered once, in any order, unless its sender or receiver crashes. A process times
 *   out only if the processes that it waits for have been down.
 */
export type Network = "lossy" | "reliable";

export interface Plan {
  readonly name: string;
  readonly model: Model;
  readonly participants: number;
  /** The number of transactions, which run one after another. */
  readonly transactions: number;
  readonly network: Network;
  /**
   * The disk model. With `slow`, any event may occur while a forced write is in flight. With `prompt`, only a crash may
   * occur before a forced write is durable. Unforced writes are slow in both modes.
   */
  readonly disks: "slow" | "prompt";
  /** The maximum total number of crashes, or null for no limit. */
  readonly crashes: number | null;
  /** The votes that resources may cast. */
  readonly votes: readonly ModelVote[];
  /** Whether to record the state graph, which the liveness checks in `progress.ts` need. */
  readonly graph: boolean;
}
