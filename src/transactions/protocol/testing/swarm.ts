/**
 * Runs a coordinator and its participants in virtual time with a seeded random schedule, using more transactions and
 * participants than an exhaustive run can handle. After the faults stop, every process must become idle.
 *
 * The network drops, duplicates and delays messages, and can be partitioned. Disk writes take time, and processes can
 * crash at any moment.
 */
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { ProcessId } from "../machine.ts";
import { wakeAt } from "../machine.ts";
import { bitOf, countOf } from "./history.ts";
import { coordinatorId, type ModelTimes, type ModelVote, participantIds } from "./model.ts";
import {
  applyEvent,
  crashProcess,
  describe,
  type Envelope,
  type Host,
  newProcess,
  type Process,
  type Reaction,
  startProcess,
  syncOldestWrite,
} from "./process.ts";
import { check } from "./properties.ts";
import { twoPhaseModel } from "./two-phase-model.ts";

interface Event {
  readonly at: number;
  readonly order: number;
  readonly run: () => void;
}

interface Actor {
  readonly host: Host;
  process: Process;
  /**
   * Incremented at each crash, which invalidates the writes, ticks and votes that this process had scheduled before it.
   */
  incarnation: number;
  /** True while a disk write is in flight. */
  isWriting: boolean;
  wakesAt: number;
}

/**
 * The timer durations. They are chosen so that a round trip plus one write at each end takes well under
 * `resourceTimeoutMs`.
 */
const times: ModelTimes = { resourceTimeoutMs: 100, voteTimeoutMs: 1_000, resendMs: 50 };
const maxDelayMs = 15;
const maxWriteMs = 10;
const faultPhaseMs = 6_000;
const recoveryPhaseMs = 20_000;
const transactions = 10;
const logLines = 60;

export interface SwarmResult {
  /** Null if no property was violated. */
  readonly failure: SwarmFailure | null;
  readonly committed: number;
  readonly aborted: number;
  readonly crashes: number;
}

export interface SwarmFailure {
  readonly property: string;
  readonly message: string;
}

export function runSwarm(seed: number): SwarmResult {
  return new SwarmRun(seed).run();
}

class SwarmRun {
  readonly #random: SeededRandom;
  readonly #actors: readonly Actor[];
  readonly #queue: Event[] = [];
  readonly #log: string[] = [];
  readonly #seed: number;
  readonly #lossRate: number;
  readonly #crashRate: number;
  readonly #voteRates: readonly [yes: number, readOnly: number];
  #now = 0;
  #order = 0;
  #transactionsStarted = 0;
  #crashes = 0;
  #partitioned: ReadonlySet<ProcessId> = new Set();
  #failure: SwarmFailure | null = null;

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    this.#seed = seed;
    this.#random = random;
    this.#lossRate = random.bernoulli(0.7) ? random.between(0, 0.4) : 0;
    this.#crashRate = random.bernoulli(0.8) ? random.between(0.01, 0.3) : 0;
    this.#voteRates = [random.between(0.7, 1), random.bernoulli(0.5) ? random.between(0, 0.6) : 0];
    const ids = [coordinatorId, ...participantIds(1 + random.below(6))];
    this.#actors = ids.map((id) => {
      const host = { id, model: twoPhaseModel, machine: twoPhaseModel.machineOf(id, times) };
      return { host, process: newProcess(host), incarnation: 0, isWriting: false, wakesAt: Number.POSITIVE_INFINITY };
    });
  }

  run(): SwarmResult {
    for (const actor of this.#actors) this.#start(actor);
    for (let at = 0; at < faultPhaseMs; at += 100) this.#schedule(at, () => this.#injectLoadAndFaults());
    this.#runUntil(faultPhaseMs);
    this.#partitioned = new Set();
    for (const actor of this.#actors) if (actor.process.state === null) this.#start(actor);
    this.#runUntil(faultPhaseMs + recoveryPhaseMs);
    if (this.#failure === null) this.#checkAllIdle();
    const { committed = 0, aborted = 0 } = this.#actors[0]?.process.history ?? {};
    const crashes = this.#crashes;
    return { failure: this.#failure, committed: countOf(committed), aborted: countOf(aborted), crashes };
  }

  get #areFaultsOver(): boolean {
    return this.#now >= faultPhaseMs;
  }

  #schedule(at: number, run: () => void): void {
    this.#queue.push({ at, order: this.#order++, run });
  }

  #runUntil(end: number): void {
    while (this.#failure === null) {
      let best = -1;
      for (const [index, { at, order }] of this.#queue.entries()) {
        const first = this.#queue[best];
        if (at < end && (first === undefined || at < first.at || (at === first.at && order < first.order)))
          best = index;
      }
      const [event] = best < 0 ? [] : this.#queue.splice(best, 1);
      if (event === undefined) break;
      this.#now = event.at;
      event.run();
    }
    this.#now = end;
  }

  /**
   * Runs every 100 ms during the fault phase. Starts a transaction if the coordinator is idle and transactions remain
   * to be run, and randomly injects crashes and partitions.
   */
  #injectLoadAndFaults(): void {
    const random = this.#random;
    const [coordinator] = this.#actors;
    if (coordinator?.process.state?.phase.name === "idle" && this.#transactionsStarted < transactions) {
      this.#transactionsStarted++;
      const participants = this.#actors.slice(1).map(({ host }) => host.id);
      this.#trace(`${coordinatorId} begins`);
      this.#applyReaction(
        coordinator,
        applyEvent(coordinator.host, coordinator.process, { type: "begin", participants }, this.#now),
      );
    }
    if (random.bernoulli(this.#crashRate)) this.#crash();
    if (random.bernoulli(0.05)) {
      this.#partitioned = new Set(this.#actors.filter(() => random.bernoulli(0.4)).map(({ host }) => host.id));
      this.#trace(`network partition: ${[...this.#partitioned].join(", ")} on one side`);
    }
  }

  #crash(): void {
    const actor = this.#actors[this.#random.below(this.#actors.length)] as Actor;
    if (actor.process.state === null) return;
    // Delay half of the crashes, so that they occur in the middle of a protocol exchange.
    this.#schedule(this.#now + (this.#random.bernoulli(0.5) ? this.#random.between(0, 40) : 0), () => {
      if (actor.process.state === null || this.#areFaultsOver) return;
      this.#trace(`${actor.host.id} crashes`);
      actor.process = crashProcess(actor.process, 0);
      actor.incarnation++;
      this.#crashes++;
      actor.isWriting = false;
      this.#schedule(this.#now + this.#random.between(1, 4_000), () => {
        if (actor.process.state === null) this.#start(actor);
      });
    });
  }

  #start(actor: Actor): void {
    this.#trace(`${actor.host.id} starts`);
    this.#applyReaction(actor, startProcess(actor.host, actor.process, this.#now));
  }

  #applyReaction(actor: Actor, { process, sent, fault }: Reaction): void {
    actor.process = process;
    for (const envelope of sent) this.#send(envelope);
    if (process.pending.length > 0 && !actor.isWriting) this.#write(actor);
    this.#scheduleTick(actor);
    if (process.state?.phase.name === "voting") this.#scheduleVote(actor, process.state.phase.epoch ?? 0);
    const found = fault ?? check(this.#observations(), false);
    if (found !== null) this.#fail(...found);
  }

  #write(actor: Actor): void {
    const { incarnation } = actor;
    actor.isWriting = true;
    this.#schedule(this.#now + this.#random.between(0.1, maxWriteMs), () => {
      if (actor.incarnation !== incarnation) return;
      actor.isWriting = false;
      this.#applyReaction(actor, syncOldestWrite(actor.host, actor.process));
    });
  }

  #scheduleTick(actor: Actor): void {
    const { incarnation, process } = actor;
    const at = process.state === null ? null : wakeAt(process.state);
    if (at === null || at === actor.wakesAt) return;
    actor.wakesAt = at;
    this.#schedule(Math.max(at, this.#now), () => {
      if (actor.incarnation !== incarnation || actor.wakesAt !== at) return;
      actor.wakesAt = Number.POSITIVE_INFINITY;
      this.#applyReaction(actor, applyEvent(actor.host, actor.process, { type: "tick" }, this.#now));
    });
  }

  #scheduleVote(actor: Actor, epoch: number): void {
    const { incarnation } = actor;
    const random = this.#random;
    const [yes, readOnly] = this.#voteRates;
    const chosen: ModelVote = !random.bernoulli(yes) ? "no" : random.bernoulli(readOnly) ? "readOnly" : "yes";
    this.#schedule(this.#now + random.between(0, 10), () => {
      const { state, history } = actor.process;
      if (actor.incarnation !== incarnation || state?.phase.name !== "voting" || state.phase.epoch !== epoch) return;
      const vote = (history.asked & bitOf(epoch)) === 0 ? chosen : "no";
      this.#trace(`${actor.host.id}'s resource votes ${vote} in epoch ${epoch}`);
      this.#applyReaction(actor, applyEvent(actor.host, actor.process, { type: "answered", epoch, vote }, this.#now));
    });
  }

  #send(envelope: Envelope): void {
    const random = this.#random;
    const isLossy = !this.#areFaultsOver;
    const copies = isLossy && random.bernoulli(0.1) ? 2 : 1;
    const sender = this.#actors.find(({ host }) => host.id === envelope.from);
    const incarnation = sender?.incarnation;
    for (let copy = 0; copy < copies; copy++) {
      if (isLossy && random.bernoulli(this.#lossRate)) continue;
      const late = isLossy && random.bernoulli(0.05) ? random.between(0, 3_000) : 0;
      this.#schedule(this.#now + random.between(0.1, maxDelayMs) + late, () => {
        // If the sender has crashed since, the message may never have left its machine.
        if (sender?.incarnation === incarnation || random.bernoulli(0.5)) this.#deliver(envelope);
      });
    }
  }

  #deliver({ from, to, message }: Envelope): void {
    const actor = this.#actors.find(({ host }) => host.id === to);
    if (
      actor === undefined ||
      actor.process.state === null ||
      this.#partitioned.has(from) !== this.#partitioned.has(to)
    )
      return;
    this.#trace(`${to} receives ${describe(message)} from ${from}`);
    this.#applyReaction(actor, applyEvent(actor.host, actor.process, { type: "message", from, message }, this.#now));
  }

  #observations(): Parameters<typeof check>[0] {
    return this.#actors.map(({ host, process }) => ({
      id: host.id,
      history: process.history,
      isIdle: process.state?.phase.name === "idle" && process.pending.length === 0,
    }));
  }

  #checkAllIdle(): void {
    for (const { host, process } of this.#actors) {
      if (process.state?.phase.name === "idle") continue;
      const phase = process.state === null ? "down" : twoPhaseModel.phaseOf(process.state);
      return this.#fail("termination", `${host.id} is ${phase} long after the last fault`);
    }
  }

  #trace(line: string): void {
    this.#log.push(`${this.#now.toFixed(1).padStart(8)} ${line}`);
    if (this.#log.length > logLines) this.#log.shift();
  }

  #fail(property: string, description: string): void {
    const head = `${description} (seed ${this.#seed}, ${this.#actors.length - 1} participants)`;
    this.#failure ??= { property, message: `${head}\n${this.#log.join("\n")}` };
  }
}
