/**
 * The history of the recipes workload: what clients held and when they learned that they had lost it, their counter
 * updates, generated IDs and waits. Checkers compare it with the reference history.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { EventTime, ReferenceHistory, Violation } from "../history.ts";

/**
 * The wait queue of a resource. A client may acquire the resource only when no key created before its own blocks it.
 */
export interface WaitQueue {
  /** The prefix of the keys that can block the client. */
  readonly blocking: ByteString;
  /** The number of permits; each key's value is the number that it requests. If null, any earlier key blocks. */
  readonly permits: number | null;
}

/** One client's hold on a resource, from the grant until the client knew that the hold had ended. */
export interface Holding {
  /** Identifies the resource, for example `mutex a`. Only holds on the same resource can conflict. */
  readonly resource: string;
  readonly program: string;
  readonly key: ByteString;
  /** The revision at which its key was created. */
  readonly fence: number;
  /** Null if the resource has no FIFO wait queue. */
  readonly waitQueue: WaitQueue | null;
  /** The number of units of `limit` that this hold uses. */
  readonly weight: number;
  /** The maximum total weight that may be held at once. Infinity means that holds never conflict. */
  readonly limit: number;
  /** Whether this is a shared hold, which may overlap with other shared holds. */
  readonly shares: boolean;
  /** Whether fencing tokens must increase in grant order. */
  readonly ordered: boolean;
  readonly granted: EventTime;
  /** The value of the hold's `held` property when it was granted. */
  readonly heldWhenGranted: boolean;
  /**
   * When the client considered the hold ended, or null if it is still held. For a paused process, this is the expiry
   * time by its own clock.
   */
  ended: EventTime | null;
  /**
   * Whether the client's clock was stopped during the hold. The client may then believe that it holds a lock long after
   * losing it, and only the fencing token protects the resource.
   */
  clockStopped: boolean;
}

/** A write to an external resource that rejects fencing tokens lower than the highest it has seen. */
export interface FencedWrite {
  readonly holding: Holding;
  readonly timestamp: EventTime;
  readonly accepted: boolean;
  /** True if the write arrived without delay, right after the writer checked that it held the lock. */
  readonly prompt: boolean;
}

/** The outcome of a write as known to its client. `refused` means that the client was notified that nothing changed. */
export type WriteOutcome = "in flight" | "acknowledged" | "unknown" | "refused";

/** A change that must be applied at most once, and exactly once if it is acknowledged. */
export interface Change {
  readonly program: string;
  /** The key that it changes. */
  readonly key: ByteString;
  /** The zero-based sequence number among the changes to this key. It identifies the change in the key's value. */
  readonly sequence: number;
  readonly invoked: EventTime;
  returned: EventTime | null;
  outcome: WriteOutcome;
  /** The resulting value as returned to the client, or null if none was returned. */
  reported: string | null;
}

/** An ID that a generator returned to a client. */
export interface GeneratedId {
  readonly source: string;
  readonly program: string;
  readonly id: bigint;
}

/** A completed wait on a barrier or latch. */
export interface PassedWait {
  readonly program: string;
  readonly key: ByteString;
  /** The barrier or latch is open while the key is absent or has this value. */
  readonly openWith: ByteString | null;
  readonly began: EventTime;
  readonly passed: EventTime;
}

/** A leader that was reported to an election observer. */
export interface SeenLeader {
  readonly election: string;
  readonly observer: string;
  /** The leader's fencing token, or 0 if there is no leader. */
  readonly fence: number;
}

export interface RecipeHistory {
  readonly holdings: readonly Holding[];
  readonly writes: readonly FencedWrite[];
  readonly changes: readonly Change[];
  readonly ids: readonly GeneratedId[];
  readonly waits: readonly PassedWait[];
  readonly leaders: readonly SeenLeader[];
}

export interface RecipeChecker {
  readonly name: string;
  /** The document or source file that defines the property. */
  readonly source: string;
  check(history: RecipeHistory, reference: ReferenceHistory): Violation | null;
}
