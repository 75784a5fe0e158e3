import { DecodeError } from "../../bytes.ts";
import { decodeHardState } from "../hard-state.ts";

/** Returns the current epoch in an encoded hard state, or 0 if the state is missing or not valid for Zab. */
export function currentEpochOf(state: Uint8Array | null): number {
  if (state === null) return 0;
  try {
    return decodeHardState(state).currentEpoch;
  } catch (error) {
    if (error instanceof DecodeError) return 0;
    throw error;
  }
}
