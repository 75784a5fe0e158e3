import type { EngineFactory, Genesis, Position } from "./engine.ts";
import type { EngineInspector } from "./inspect.ts";
import type { Membership } from "./membership.ts";

/**
 * For offline repair: a lower bound of the epoch whose leader each entry of a stored log was last accepted from, or
 * infinity if the entry is known to be committed. An entry accepted in or after the epoch in which its index was
 * committed is the committed one.
 * @param state as in `Write.state`, stored with the log that ends at `last`; null if it is lost
 */
export type AcceptedEpochs = (state: Uint8Array | null, last: Position) => (entry: Position) => number;

/** A protocol: how its engines are made, what a founding member's disk begins with, how checks look into its bytes. */
export interface EngineKind {
  readonly name: string;
  readonly create: EngineFactory;
  readonly genesis: (membership: Membership, context: Uint8Array) => Genesis;
  readonly inspector: EngineInspector;
  readonly acceptedEpochs: AcceptedEpochs;
  /** It can work with `EngineOptions.flexibleQuorum`. */
  readonly flexibleQuorums?: boolean;
}
