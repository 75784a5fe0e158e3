/** The engine status that is exposed to the replica. */

import type { MemberId } from "../../../environment.ts";
import type { PeerProgress, Role, Status } from "../engine.ts";
import type { Membership } from "../membership.ts";
import { idleMs } from "./idle.ts";
import type { EngineState } from "./state.ts";

/** The engine's status. The getters compute on demand, because the replica reads the other fields far more often. */
export class EngineStatus implements Status {
  readonly id: MemberId;
  readonly role: Role;
  readonly leader: MemberId;
  readonly epoch: number;
  readonly commit: number;
  readonly applied: number;
  readonly lastIndex: number;
  readonly durableIndex: number;
  readonly firstIndex: number;
  readonly membership: Membership;
  readonly phase2Quorum: number | undefined;
  readonly settled: boolean;
  readonly transferee: MemberId;
  readonly untrusted: boolean;
  readonly diskStalled: boolean;
  readonly droppedMessages: number;
  readonly #state: EngineState;
  #peers: ReadonlyMap<MemberId, PeerProgress> | null = null;

  constructor(s: EngineState) {
    this.#state = s;
    this.id = s.id;
    this.role = s.role;
    this.leader = s.leader;
    this.epoch = s.epoch;
    this.commit = s.commit;
    this.applied = s.applied;
    this.lastIndex = s.log.lastIndex;
    this.durableIndex = s.writes.durableIndex;
    this.firstIndex = s.log.firstIndex;
    this.membership = s.membership;
    this.phase2Quorum = s.phase2Quorum;
    this.settled = s.committedInEpoch;
    this.transferee = s.transferee;
    this.untrusted = s.untrusted;
    this.diskStalled = s.diskStalled;
    this.droppedMessages = s.droppedMessages;
  }

  get peers(): ReadonlyMap<MemberId, PeerProgress> {
    this.#peers ??= peersOf(this.#state);
    return this.#peers;
  }

  get idleMs(): number {
    return idleMs(this.#state, this.quorumContactAt);
  }

  get quorumContactAt(): number {
    const s = this.#state;
    const leadership = s.activeLeadership;
    if (leadership === null) return s.now;
    return s.commitQuorumValue((id) => {
      if (id === s.id) return s.now;
      const p = leadership.progress.get(id);
      return p === undefined || p.untrusted ? Number.NEGATIVE_INFINITY : p.lastResponseAt;
    });
  }
}

function peersOf(s: EngineState): ReadonlyMap<MemberId, PeerProgress> {
  const peers = new Map<MemberId, PeerProgress>();
  for (const p of s.activeLeadership?.progress.values() ?? []) {
    if (p.removal !== null) continue;
    const { learner, match, next, inflightMessages, inflightBytes, lostData, untrusted } = p;
    const state = p.state === "idle" ? "probe" : p.state;
    const active = p.incarnation !== 0 && p.lastResponseAt >= s.now - s.options.electionTimeoutMs;
    peers.set(p.id, { learner, state, match, next, inflightMessages, inflightBytes, active, lostData, untrusted });
  }
  return peers;
}
