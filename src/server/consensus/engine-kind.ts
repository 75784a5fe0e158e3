import type { EngineFactory, Genesis, Position } from "./engine.ts";
import type { EngineInspector } from "./inspect.ts";
import type { Membership } from "./membership.ts";

/**
 * Used by offline repair. For each entry of a stored log, returns a lower bound on the epoch in which it was last
 * accepted, or Infinity if it is known to be committed. An entry that was accepted in or after the epoch in which its
 * index was committed is the committed entry.
 * @param state the `Write.state` stored with the log that ends at `last`, or null if it was lost.
 */
export type AcceptedEpochs = (state: Uint8Array | null, last: Position) => (entry: Position) => number;

/** A consensus protocol: its engine factory, the initial disk contents of a new cluster, and decoders for its bytes. */
export interface EngineKind {
  readonly name: string;
  readonly create: EngineFactory;
  readonly genesis: (membership: Membership, context: Uint8Array) => Genesis;
  readonly inspector: EngineInspector;
  readonly acceptedEpochs: AcceptedEpochs;
  /** Whether the protocol supports `EngineOptions.flexibleQuorum`. */
  readonly flexibleQuorums?: boolean;
}
