/** Protocol-independent views of an engine's encoded messages and state, for invariant checks and tools. */
import type { MemberId } from "../../environment.ts";

export interface InspectedMessage {
  /** The protocol's name for the message type. */
  readonly type: string;
  /** The epoch in the message's header. */
  readonly epoch: number;
  /**
   * The member that this message votes for: its receiver, or its sender (a candidate's own vote). Null if it is not a
   * vote.
   */
  readonly vote: "receiver" | "sender" | null;
  /**
   * Index of the last entry in a replication message, or of the preceding entry if it is empty. 0 for other messages.
   */
  readonly lastEntry: number;
  /**
   * The index up to which the sender claims that its log is durable (and matches the leader's, in an acknowledgement).
   * 0 if it makes no claim.
   */
  readonly durableIndex: number;
  /** Epoch of the sender's entry at index `durableIndex`, or null if the message does not include it. */
  readonly durableIndexEpoch: number | null;
  /**
   * Lease promise in ms: for this long the sender helps to elect only the receiver, even after a restart. 0 if there is
   * none.
   */
  readonly leaseDurationMs: number;
}

export interface InspectedState {
  readonly epoch: number;
  /** The candidate that the member voted for in `epoch`, or 0n if it has not voted. */
  readonly vote: MemberId;
  /** How long the member honors a lease promise after a restart, in ms. 0 if there is none. */
  readonly leaseDurationMs: number;
}

/** Decodes the bytes of one protocol. Both functions return null for bytes that they do not recognize. */
export interface EngineInspector {
  /** @param bytes a message, or the first of its buffers (`Outbound.pieces`). */
  readonly message: (bytes: Uint8Array) => InspectedMessage | null;
  /** @param bytes the encoded hard state (`Write.state`). */
  readonly state: (bytes: Uint8Array) => InspectedState | null;
}
