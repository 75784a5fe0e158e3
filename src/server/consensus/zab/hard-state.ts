/**
 * A Zab member's persistent state apart from the log. It is encoded as:
 *
 *     version u8 (1) | flags u8 (1: untrusted) | accepted epoch u64 | accepted from u64 | current epoch u64
 *     | commit u64 | lease duration ms u32
 *
 * `commit` lets a restarted member apply entries without a leader. It causes no write of its own, so it may be stale.
 */
import type { MemberId } from "../../../environment.ts";
import { ByteReader, ByteWriter, DecodeError } from "../bytes.ts";

export interface HardState {
  /** The highest epoch that this member has accepted. It acknowledges nothing from earlier epochs. */
  readonly acceptedEpoch: number;
  /**
   * The prospective leader from which the epoch was accepted, or 0n if the epoch already had an established leader.
   * Lets a restarted member distinguish a repeated LEADERINFO from a rival's.
   */
  readonly acceptedFrom: MemberId;
  /** The last epoch whose leader's history this member adopted. Never above `acceptedEpoch`. */
  readonly currentEpoch: number;
  /** A lower bound on the commit index. */
  readonly commit: number;
  /** See `EngineStart.untrusted`. Persists across restarts until a leader clears it. */
  readonly untrusted: boolean;
  /**
   * How long this member promises a leader not to support another candidate (for lease reads), in ms. 0 means no
   * promise.
   */
  readonly leaseDurationMs: number;
}

/** The state of a member that has never persisted one. */
export const emptyHardState: HardState = {
  acceptedEpoch: 0,
  acceptedFrom: 0n,
  currentEpoch: 0,
  commit: 0,
  untrusted: false,
  leaseDurationMs: 0,
};

const version = 1;

export function encodeHardState(state: HardState): Uint8Array {
  const writer = new ByteWriter(38);
  writer.u8(version);
  writer.u8(state.untrusted ? 1 : 0);
  writer.u53(state.acceptedEpoch);
  writer.memberId(state.acceptedFrom);
  writer.u53(state.currentEpoch);
  writer.u53(state.commit);
  writer.u32(state.leaseDurationMs);
  return writer.finish();
}

/** @throws DecodeError if the bytes are not a valid encoding of a hard state. */
export function decodeHardState(bytes: Uint8Array): HardState {
  const reader = new ByteReader(bytes);
  const encodedVersion = reader.u8();
  if (encodedVersion !== version)
    throw new DecodeError(`engine state version ${encodedVersion} is not supported, expected ${version}`);
  const flags = reader.u8();
  if (flags > 1) throw new DecodeError(`engine state has unknown flags ${flags}`);
  const acceptedEpoch = reader.u53();
  const acceptedFrom = reader.memberId();
  const currentEpoch = reader.u53();
  const commit = reader.u53();
  const leaseDurationMs = reader.u32();
  reader.end();
  if (currentEpoch > acceptedEpoch) {
    throw new DecodeError(`current epoch ${currentEpoch} is above the accepted epoch ${acceptedEpoch}`);
  }
  return { acceptedEpoch, acceptedFrom, currentEpoch, commit, untrusted: flags === 1, leaseDurationMs };
}
