/** Who acts: a client with the operator's permissions, and the limits of one request. */
import type { CallOptions, Store } from "../../client/connection/store.ts";
import type { Codec, Encoded } from "../../client/kv/codec.ts";
import type { Queue } from "../queue/queue.ts";
import type { Schedules } from "../schedules/schedules.ts";
import type { Tasks } from "../tasks/tasks.ts";

export interface Operator {
  readonly q: WorkClient;
  readonly call: CallOptions;
  /** The codec whose keys decrypt what the operator sees. Those of the client never do. */
  readonly keys?: Codec<unknown> | undefined;
  /** Lets the checks of one request share their lists of task types and queues. */
  readonly names?: Map<"task" | "queue", Promise<readonly string[]>>;
}

/** The part of `Quorate` that operations use. */
export interface WorkClient {
  readonly store: Store;
  readonly tasks: Tasks;
  readonly schedules: Schedules;
  queue(name: string): Queue<Encoded, string>;
  queueNames(options?: CallOptions): Promise<string[]>;
}
