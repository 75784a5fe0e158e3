/** The newest epoch whose leader's history a member had adopted, by its state on disk; 0: none, or the bytes are none of Zab's. */
import { DecodeError } from "../../bytes.ts";
import { decodeHardState } from "../hard-state.ts";

export function currentEpochOf(state: Uint8Array | null): number {
  if (state === null) return 0;
  try {
    return decodeHardState(state).currentEpoch;
  } catch (error) {
    if (error instanceof DecodeError) return 0;
    throw error;
  }
}
