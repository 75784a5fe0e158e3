/** Observes every step of every engine, and feeds the safety checkers, the trace and the reference history. */

import type { MemberId } from "../../../environment.ts";
import { isError } from "../../../errors.ts";
import type { Effects, Engine, EngineOptions, EngineStart, Input, Status } from "../../../server/consensus/engine.ts";
import type { EngineKind } from "../../../server/consensus/engines.ts";
import { Properties } from "../../../server/consensus/invariant-checks/properties.ts";
import type { EngineObserver } from "../../../server/consensus/observed-engine.ts";
import { Recorder } from "../clients/recorder.ts";
import { Coverage } from "../coverage.ts";
import type { Plan } from "../plan/plan.ts";
import { describeEntry, fingerprintOf, ReferenceHistoryRecorder } from "../reference-history.ts";
import type { Trace } from "../trace.ts";
import type { WorldMember } from "./member.ts";
import { StartChecker } from "./start-checker.ts";

/** The part of `World` that the observer needs. */
export interface ObservedWorld {
  readonly timeline: { readonly now: number };
  readonly plan: Pick<Plan, "faults">;
  readonly trace: Trace;
  byId(id: MemberId): WorldMember | null;
  violated(property: string, message: string): void;
}

/** The maximum relative drift of a member's clock under a `clockRate` fault. */
const CLOCK_DRIFT = 0.05;

export class WorldObserver implements EngineObserver {
  readonly reference: ReferenceHistoryRecorder = new ReferenceHistoryRecorder();
  readonly coverage: Coverage = new Coverage();
  readonly properties: Properties;
  readonly recorder: Recorder;
  readonly starts: StartChecker = new StartChecker((property, message) => this.#world.violated(property, message));
  readonly #world: ObservedWorld;
  /** Each member's current engine, and the first index of its log after the previous input. */
  readonly #logs = new Map<MemberId, { readonly engine: Engine; firstIndex: number }>();

  constructor(world: ObservedWorld, kind: EngineKind) {
    this.#world = world;
    const drifts = world.plan.faults.some(({ kind }) => kind === "clockRate");
    this.recorder = new Recorder(() => world.timeline.now, drifts ? CLOCK_DRIFT : 0);
    this.properties = new Properties(kind);
  }

  started(id: MemberId, incarnation: number, start: EngineStart, engine: Engine, options: EngineOptions): void {
    try {
      this.properties.started(id, incarnation, start, engine, options);
    } catch (error) {
      this.#failed(error);
    }
    this.#logs.set(id, { engine, firstIndex: engine.status.firstIndex });
    this.starts.started(id, start);
    if (start.untrusted) this.coverage.hit("untrusted start");
  }

  stepped(id: MemberId, incarnation: number, input: Input, now: number): void {
    const world = this.#world;
    if (input.type === "message") world.trace.bytes(input.bytes);
    try {
      this.properties.stepped(id, incarnation, input, now);
    } catch (error) {
      this.#failed(error);
    }
    if (input.type === "applied") this.#applied(id, input.index);
    this.starts.stepped(id, input);
    const log = this.#logs.get(id);
    if (log === undefined) return;
    const { firstIndex } = log.engine.status;
    if (input.type === "trim" && firstIndex > log.firstIndex) this.coverage.hit("log trimmed");
    log.firstIndex = firstIndex;
  }

  drained(id: MemberId, incarnation: number, effects: Effects, status: Status): void {
    try {
      this.properties.drained(id, incarnation, effects, status);
    } catch (error) {
      this.#failed(error);
    }
    this.coverage.effects(effects);
    this.starts.drained(id, effects, status);
    for (const entry of effects.committed) {
      if (entry.index !== this.reference.index + 1) continue;
      this.reference.applyCommitted(entry, this.recorder.timestamp());
      this.starts.committed(entry.index, this.reference.keyspace.revision);
      this.#world.trace.note("reference", `${entry.epoch}/${entry.index} revision ${this.reference.keyspace.revision}`);
      this.#world.trace.annotate("reference", () => `   ${describeEntry(entry)}`);
    }
  }

  /**
   * Records that a fault destroyed acknowledged data on a member's disk. `detectable` means that the remaining data
   * reveals the loss.
   */
  lost(member: WorldMember, detectable: boolean): void {
    this.properties.recordDataLoss(member.id, detectable);
    this.starts.lostData(member.id);
  }

  logged(_member: WorldMember, message: string): void {
    this.coverage.log(message);
  }

  /** Checks state machine safety: members that have applied the same entries must have the same state. */
  #applied(id: MemberId, index: number): void {
    const keyspace = this.#world.byId(id)?.replica?.keyspace;
    const expected = this.reference.fingerprint(index);
    if (keyspace === undefined || expected === null) return;
    const found = fingerprintOf(keyspace);
    if (found === expected) return;
    this.#world.violated(
      "state machine safety",
      `member ${id.toString(16)} has applied ${index}, and its state is "${found}" instead of "${expected}"`,
    );
  }

  #failed(error: unknown): void {
    if (!isError(error) || error.name !== "SafetyViolation") throw error;
    this.#world.violated(propertyOf(error), error.message);
  }
}

function propertyOf(error: Error): string {
  return "property" in error && typeof error.property === "string" ? error.property : "safety";
}
