/**
 * Messages between the competitor processes and the fenced resource, sent as one JSON value per line.
 *
 * Times are nanoseconds on the machine's monotonic clock (`process.hrtime`). All processes share that clock and it
 * keeps running while a process is paused, so times from different processes are comparable.
 */

/**
 * The capacity of each contended resource. `office` is an election. `book` is a read-write lock: a writer takes the
 * whole capacity, and a reader takes 1.
 */
export const LIMITS = { lock: 1, book: 1_000, permits: 3, office: 1 } as const;

export type Domain = keyof typeof LIMITS;

/** The workloads. Each competitor runs all of them concurrently. */
export const WORKLOADS = ["lock", "read", "write", "permits", "office", "plain", "high-rate"] as const;

export type Workload = (typeof WORKLOADS)[number];

export type CounterKind = "plain" | "high-rate";

/**
 * The outcome of a counter increment as reported to its caller: definitely applied, definitely not applied, or unknown.
 */
export type IncrementOutcome = "made" | "not made" | "unknown";

/** A lock, permit or leadership that a competitor acquired. */
export interface Grant {
  readonly domain: Domain;
  /** The grant's unique ID, such as `c3#17`. */
  readonly grant: string;
  readonly fence: number;
  readonly weight: number;
}

/**
 * A message from a competitor to the fenced resource. Messages that expect a response have a request number in `call`.
 */
export type CompetitorMessage =
  | { readonly type: "hello"; readonly name: string }
  /** The competitor confirmed that it holds the grant. It read the time `at` before checking. */
  | ({ readonly type: "held"; readonly at: number } & Grant)
  /** A write made without checking that the grant is still held. The response is true if the resource accepted it. */
  | ({ readonly type: "write"; readonly call: number } & Grant)
  /** The competitor is about to increment a counter. The response is the increment's sequence number. */
  | { readonly type: "add"; readonly call: number; readonly kind: CounterKind }
  | { readonly type: "added"; readonly kind: CounterKind; readonly number: number; readonly outcome: IncrementOutcome }
  /** A guarded write was applied at `revision`. */
  | { readonly type: "guarded"; readonly fence: number; readonly revision: number }
  /** A guarded write was refused. */
  | { readonly type: "fenced" }
  /** The competitor completed one iteration of a workload. */
  | { readonly type: "used"; readonly use: Workload }
  /** The competitor hit an unexpected error or an invariant violation. */
  | { readonly type: "broken"; readonly message: string };

/** A message from the fenced resource to a competitor. */
export type ResourceMessage =
  { readonly type: "answer"; readonly call: number; readonly response: number | boolean } | { readonly type: "stop" };

/** Returns a listener that splits a text stream into lines and passes each line's parsed JSON value to `handle`. */
export function jsonLineReader(handle: (value: unknown) => void): (text: string) => void {
  let rest = "";
  return (text) => {
    const parts = (rest + text).split("\n");
    rest = parts.pop() ?? "";
    for (const part of parts) handle(JSON.parse(part));
  };
}
