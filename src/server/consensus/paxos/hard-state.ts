/**
 * The state that a member persists across crashes: its promise, the ballots in which it accepted the values in its log,
 * and the other fields of `HardState`.
 *
 *     version u8 (1) | flags u8 (1: untrusted | 2: phase 2 size known) | round u64 | proposer u64 | decided u64
 *     | lease duration ms u32 | phase 2 size u16 | count u32 | count x (start slot u64 | round u64)
 *
 * The runs are the run-length encoded ballots of `ballots.ts`. The last run also covers slots appended later. `decided`
 * may be stale, but it always covers the latest membership change known to be decided (see decided.ts).
 */
import type { MemberId } from "../../../environment.ts";
import { ByteReader, ByteWriter, DecodeError } from "../bytes.ts";
import type { Run } from "./ballots.ts";

export interface HardState {
  /** The highest round that this member has promised or seen. */
  readonly round: number;
  /** The proposer to which `round` is promised, or 0n if there is none. */
  readonly proposer: MemberId;
  /** All slots up to this one are decided. */
  readonly decided: number;
  /** See `EngineStart.untrusted`. Stays set, even across restarts, until a leader clears it. */
  readonly untrusted: boolean;
  /**
   * Duration in ms of this member's lease promises, or 0 if it makes none. While a lease promise holds, the member
   * does not help elect another leader, which makes lease reads safe.
   */
  readonly leaseDurationMs: number;
  /**
   * The phase 2 quorum size, or 0 for a majority (see quorums.ts). Null before the member's first start, which takes
   * the size from the options.
   */
  readonly phase2: number | null;
  /** The round in which each undecided slot was accepted (see ballots.ts). */
  readonly runs: readonly Run[];
}

export const emptyHardState: HardState = {
  round: 0,
  proposer: 0n,
  decided: 0,
  untrusted: false,
  leaseDurationMs: 0,
  phase2: null,
  runs: [],
};

const version = 1;
const fixedSize = 36;
const runSize = 16;

export function encodeHardState(state: HardState): Uint8Array {
  const writer = new ByteWriter(fixedSize + runSize * state.runs.length);
  writer.u8(version);
  writer.u8((state.untrusted ? 1 : 0) | (state.phase2 !== null ? 2 : 0));
  writer.u53(state.round);
  writer.memberId(state.proposer);
  writer.u53(state.decided);
  writer.u32(state.leaseDurationMs);
  writer.u16(state.phase2 ?? 0);
  writer.u32(state.runs.length);
  for (const { startSlot, round } of state.runs) {
    writer.u53(startSlot);
    writer.u53(round);
  }
  return writer.finish();
}

/** @throws DecodeError if the bytes are malformed, or a run is out of order or above the promised round. */
export function decodeHardState(bytes: Uint8Array): HardState {
  const reader = new ByteReader(bytes);
  const actualVersion = reader.u8();
  if (actualVersion !== version)
    throw new DecodeError(`engine state version ${actualVersion} is not supported, expected ${version}`);
  const flags = reader.u8();
  if (flags > 3) throw new DecodeError(`engine state has unknown flags ${flags}`);
  const round = reader.u53();
  const proposer = reader.memberId();
  const decided = reader.u53();
  const leaseDurationMs = reader.u32();
  const size = reader.u16();
  const count = reader.u32();
  if (count * runSize !== reader.remaining)
    throw new DecodeError(`engine state declares ${count} ballot runs, but ${reader.remaining} bytes remain`);
  const runs: Run[] = [];
  for (let i = 0; i < count; i++) {
    const run = { startSlot: reader.u53(), round: reader.u53() };
    const previous = runs.at(-1);
    if (run.round > round) {
      throw new DecodeError(
        `engine state has slot ${run.startSlot} accepted in round ${run.round}, above the promised round ${round}`,
      );
    }
    if (previous !== undefined && (previous.startSlot >= run.startSlot || previous.round === run.round)) {
      throw new DecodeError(
        `engine state has a ballot run at slot ${run.startSlot} that is out of order or repeats the previous run's round`,
      );
    }
    runs.push(run);
  }
  const phase2 = (flags & 2) === 0 ? null : size;
  return { round, proposer, decided, untrusted: (flags & 1) !== 0, leaseDurationMs, phase2, runs };
}
