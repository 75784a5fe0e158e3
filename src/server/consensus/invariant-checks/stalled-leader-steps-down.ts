/**
 * A leader with a stalled disk steps down if the other members can make progress without it. Its heartbeats would
 * otherwise prevent them from electing a working leader.
 *
 * Time excludes process pauses (`ObservedMember.runningMs`), and the limit is `diskStallMs` plus a grace period.
 */
import type { Effects, Input } from "../engine.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";
import { canMakeProgress } from "./quorum.ts";

/** Number of election timeouts allowed in addition to `diskStallMs`. */
const GRACE_TIMEOUTS = 4;

interface IssuedWrite {
  readonly number: number;
  /** When the write was issued, in the member's `runningMs`. */
  readonly issuedAt: number;
}

export class StalledLeaderStepsDown implements Property {
  readonly name = "a leader with a stalled disk resigns";
  readonly source = "EngineOptions.diskStallMs; hashicorp/raft#503; tarantool/tarantool#9399; etcd-io/etcd#13527";
  readonly #inflight = new Map<ObservedMember, IssuedWrite[]>();

  started(member: ObservedMember): void {
    this.#inflight.set(member, []);
  }

  stepped(member: ObservedMember, input: Input): void {
    const inflight = this.#inflight.get(member);
    if (inflight === undefined) return;
    if (input.type === "durable") {
      while (inflight[0] !== undefined && inflight[0].number <= input.write) inflight.shift();
      return;
    }
    const [oldest] = inflight;
    const { status, options, runningMs } = member;
    if (input.type !== "tick" || oldest === undefined || status.role !== "leader") return;
    const ageMs = runningMs - oldest.issuedAt;
    if (ageMs <= options.diskStallMs + GRACE_TIMEOUTS * options.electionTimeoutMs) return;
    if (!canMakeProgress(status.membership, options, (id) => id !== member.id)) return;
    violated(
      this,
      member,
      `is still the leader of epoch ${status.epoch} although write ${oldest.number} has been pending for ${Math.round(ageMs)} ms (limit ${options.diskStallMs} ms)`,
      { write: oldest.number, ageMs },
    );
  }

  drained(member: ObservedMember, { write }: Effects): void {
    if (write !== null) this.#inflight.get(member)?.push({ number: write.number, issuedAt: member.runningMs });
  }
}
