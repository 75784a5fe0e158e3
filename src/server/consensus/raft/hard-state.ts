/**
 * The state that a member persists across crashes: its epoch, vote, commit index, untrusted flag and lease promise.
 *
 *     version u8 (1) | flags u8 (1: untrusted) | epoch u64 | vote u64 | commit u64 | lease duration ms u32
 *
 * `commit` lets a restarted member apply entries without a leader. It causes no write of its own, so it may be stale.
 */
import type { MemberId } from "../../../environment.ts";
import { ByteReader, ByteWriter, DecodeError } from "../bytes.ts";

export interface HardState {
  readonly epoch: number;
  /** The candidate that this member voted for in `epoch`, or 0n if it has not voted. */
  readonly vote: MemberId;
  readonly commit: number;
  /** See `EngineStart.untrusted`. Stays set, even across restarts, until a leader clears it. */
  readonly untrusted: boolean;
  /**
   * Duration in ms of this member's lease promises, or 0 if it makes none. While a promise is in effect, the
   * member does not help elect another leader. Lease reads depend on that.
   */
  readonly leaseDurationMs: number;
}

export const emptyHardState: HardState = { epoch: 0, vote: 0n, commit: 0, untrusted: false, leaseDurationMs: 0 };

const version = 1;

export function encodeHardState(state: HardState): Uint8Array {
  const writer = new ByteWriter(30);
  writer.u8(version);
  writer.u8(state.untrusted ? 1 : 0);
  writer.u53(state.epoch);
  writer.memberId(state.vote);
  writer.u53(state.commit);
  writer.u32(state.leaseDurationMs);
  return writer.finish();
}

/** @throws DecodeError if the bytes are not a valid encoding of a hard state. */
export function decodeHardState(bytes: Uint8Array): HardState {
  const reader = new ByteReader(bytes);
  const actualVersion = reader.u8();
  if (actualVersion !== version)
    throw new DecodeError(`engine state version ${actualVersion} is not supported, expected ${version}`);
  const flags = reader.u8();
  if (flags > 1) throw new DecodeError(`engine state has unknown flags ${flags}`);
  const epoch = reader.u53();
  const vote = reader.memberId();
  const commit = reader.u53();
  const leaseDurationMs = reader.u32();
  reader.end();
  return { epoch, vote, commit, untrusted: flags === 1, leaseDurationMs };
}
