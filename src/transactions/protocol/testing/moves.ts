/**
 * Computes the steps that a single process can take, and their results. A step depends only on that process, so each
 * result is computed once and memoized. This allows millions of global states to be explored in seconds.
 */
import type { ProcessId } from "../machine.ts";
import { bitOf } from "./history.ts";
import {
  coordinatorId,
  type Model,
  type ModelEvent,
  type ModelVote,
  type Observed,
  participantIds,
  roleOf,
} from "./model.ts";
import type { Plan } from "./plan.ts";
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
import { clock, type Envelopes, Interned, normalizeTimers, type Processes } from "./tables.ts";

/** An action that is not triggered by a message. `resend` and `limit` are timer expirations. */
export type LocalAction =
  | { readonly type: "begin" }
  | { readonly type: "answer"; readonly vote: ModelVote }
  | { readonly type: "sync" }
  | { readonly type: "resend" }
  | { readonly type: "limit" };

export interface Result {
  /** The interned ID of the process state after the step. */
  readonly process: number;
  /**
   * The intermediate result before the step's first forced write is durable, where a crash may occur. Null if the step
   * has no forced write, or the plan has slow disks.
   */
  readonly beforeSync: { readonly process: number; readonly sent: readonly number[] } | null;
  /** The interned IDs of the messages sent. */
  readonly sent: readonly number[];
  readonly fault: Reaction["fault"];
}

/** Cached properties of a process state that the explorer needs frequently. */
export interface Facts {
  readonly isUp: boolean;
  readonly localActions: readonly LocalAction[];
  readonly waitsFor: readonly ProcessId[];
  /** The epoch of the transaction in progress, or 0 if there is none. */
  readonly epoch: number;
  readonly inDoubt: boolean;
  /** True if no transaction or write is in progress. */
  readonly isIdle: boolean;
}

/** Numeric codes of the actions, used as memoization keys. */
const Code = { start: 0, begin: 1, sync: 2, resend: 3, limit: 4, yes: 5, no: 6, readOnly: 7, crash: 8, message: 64 };

export class Moves {
  readonly ids: readonly ProcessId[];
  readonly processes: Processes = new Interned<Process>();
  readonly envelopes: Envelopes = new Interned<Envelope>();
  /** The observed transitions on timeouts and crashes. */
  readonly observed: Map<string, Observed> = new Map();
  readonly #hosts: readonly Host[];
  readonly #model: Model;
  readonly #plan: Plan;
  /** Memoized results, indexed by process state and process index, then by action code. */
  readonly #results: Result[][] = [];
  readonly #facts: Facts[] = [];
  readonly #endpoints: (readonly [number, number])[] = [];

  constructor(plan: Plan) {
    const { model, participants } = plan;
    this.#model = model;
    this.#plan = plan;
    this.ids = [coordinatorId, ...participantIds(participants)];
    const times = { resourceTimeoutMs: clock.limitDue, voteTimeoutMs: clock.limitDue, resendMs: clock.resendDue };
    this.#hosts = this.ids.map((id) => ({ id, model, machine: model.machineOf(id, times) }));
  }

  /** Returns the initial state of every process: down, with an empty log. */
  initialProcesses(): number[] {
    return this.#hosts.map((host) => this.processes.numberOf(newProcess(host)));
  }

  start(at: number, process: number): Result {
    return this.#memoize(at, process, Code.start, () =>
      startProcess(this.#host(at), this.processes.at(process), clock.now),
    );
  }

  receive(at: number, process: number, envelope: number): Result {
    return this.#memoize(at, process, Code.message + envelope, () => {
      const { from, message } = this.envelopes.at(envelope);
      return this.#feed(at, process, { type: "message", from, message }, clock.now);
    });
  }

  act(at: number, process: number, action: LocalAction): Result {
    const code = action.type === "answer" ? Code[action.vote] : Code[action.type];
    return this.#memoize(at, process, code, () => this.#act(at, process, action));
  }

  /** @param during the epoch that is in progress when the process crashes */
  crash(at: number, process: number, during: number): number {
    return this.#memoize(at, process, Code.crash + during, () => {
      const before = this.processes.at(process);
      this.#observeCrash(this.#host(at), before);
      return { process: crashProcess(before, during), sent: [], fault: null };
    }).process;
  }

  /**
   * Drops a message to a process that is down. The process is marked as down in that epoch, so that the sender can time
   * out.
   */
  dropMessage(at: number, process: number, envelope: number): number {
    const { isUp } = this.facts(at, process);
    const { epoch } = this.envelopes.at(envelope).message;
    const before = this.processes.at(process);
    if (isUp || (before.history.down & bitOf(epoch)) !== 0) return process;
    return this.processes.numberOf(crashProcess(before, epoch));
  }

  /** Returns the index of the process that sent the message. */
  senderOf(envelope: number): number {
    return (this.#endpoints[envelope] ??= this.#endpointsOf(envelope))[0];
  }

  recipientOf(envelope: number): number {
    return (this.#endpoints[envelope] ??= this.#endpointsOf(envelope))[1];
  }

  #endpointsOf(envelope: number): readonly [number, number] {
    const { from, to } = this.envelopes.at(envelope);
    return [this.ids.indexOf(from), this.ids.indexOf(to)];
  }

  facts(at: number, process: number): Facts {
    // Two participants can have the same interned state, so the cache key includes the process index.
    const slot = process * this.ids.length + at;
    const known = this.#facts[slot];
    if (known !== undefined) return known;
    const facts = this.#computeFacts(at, this.processes.at(process));
    this.#facts[slot] = facts;
    return facts;
  }

  #host(at: number): Host {
    return this.#hosts[at] as Host;
  }

  #memoize(at: number, process: number, code: number, compute: () => Reaction): Result {
    const slot = process * this.ids.length + at;
    const known = this.#results[slot]?.[code];
    if (known !== undefined) return known;
    const reaction = compute();
    const result = this.#plan.disks === "prompt" ? this.#syncForcedWrites(at, reaction) : this.#result(reaction, null);
    (this.#results[slot] ??= [])[code] = result;
    return result;
  }

  /**
   * Makes all forced writes durable within the step. Keeps the state before the sync, so that a crash can occur there.
   */
  #syncForcedWrites(at: number, first: Reaction): Result {
    const host = this.#host(at);
    let reaction = first;
    while (reaction.process.pending.some(({ forced }) => forced)) {
      const { process, sent, fault } = syncOldestWrite(host, reaction.process);
      reaction = { process, sent: [...reaction.sent, ...sent], fault: reaction.fault ?? fault };
    }
    if (reaction === first) return this.#result(first, null);
    const beforeSync = {
      process: this.processes.numberOf(normalizeTimers(first.process)),
      sent: this.#numbersOf(first.sent),
    };
    return this.#result(reaction, beforeSync);
  }

  #result({ process, sent, fault }: Reaction, beforeSync: Result["beforeSync"]): Result {
    return {
      process: this.processes.numberOf(normalizeTimers(process)),
      sent: this.#numbersOf(sent),
      fault,
      beforeSync,
    };
  }

  #numbersOf(sent: readonly Envelope[]): readonly number[] {
    return sent.map((envelope) => this.envelopes.numberOf(envelope));
  }

  #feed(at: number, process: number, event: ModelEvent, now: number): Reaction {
    return applyEvent(this.#host(at), this.processes.at(process), event, now);
  }

  #act(at: number, process: number, action: LocalAction): Reaction {
    switch (action.type) {
      case "begin":
        return this.#feed(at, process, { type: "begin", participants: this.ids.slice(1) }, clock.now);
      case "answer": {
        const { epoch } = this.facts(at, process);
        return this.#feed(at, process, { type: "answered", epoch, vote: action.vote }, clock.now);
      }
      case "sync":
        return syncOldestWrite(this.#host(at), this.processes.at(process));
      case "resend":
      case "limit": {
        const now = action.type === "limit" ? clock.limitDue : clock.resendDue;
        const reaction = this.#feed(at, process, { type: "tick" }, now);
        this.#observe(this.#host(at), this.processes.at(process), action.type, "", reaction.process);
        return reaction;
      }
      default:
        return action satisfies never;
    }
  }

  #computeFacts(at: number, process: Process): Facts {
    const { state, pending, history } = process;
    const id = this.ids[at] as ProcessId;
    if (state === null) {
      return { isUp: false, localActions: [], waitsFor: [], epoch: 0, inDoubt: false, isIdle: false };
    }
    const { phase, resendAt, limitAt } = state;
    const localActions: LocalAction[] = [];
    if (id === coordinatorId && phase.name === "idle" && history.begins < this.#plan.transactions) {
      localActions.push({ type: "begin" });
    }
    if (phase.name === "voting") {
      const hasWork = (history.asked & bitOf(phase.epoch ?? 0)) === 0;
      const votes = this.#plan.votes.filter((vote) => hasWork || vote === "no");
      for (const vote of votes.length > 0 ? votes : (["no"] as const)) localActions.push({ type: "answer", vote });
    }
    if (pending.length > 0) localActions.push({ type: "sync" });
    if (resendAt !== null) localActions.push({ type: "resend" });
    if (limitAt !== null) localActions.push({ type: "limit" });
    return {
      isUp: true,
      localActions,
      waitsFor: this.#model.waitsFor(id, state),
      epoch: phase.epoch ?? 0,
      inDoubt: id !== coordinatorId && this.#model.inDoubt(state),
      isIdle: phase.name === "idle" && pending.length === 0,
    };
  }

  /** Records the recovery transition for each prefix of the pending writes, because a crash may preserve any prefix. */
  #observeCrash(host: Host, process: Process): void {
    let { disk } = process;
    for (let durable = 0; durable <= process.pending.length; durable++) {
      const next = process.pending[durable - 1];
      if (next !== undefined) disk = host.machine.fold(disk, next.record);
      const after = startProcess(host, { ...process, state: null, disk, pending: [] }, clock.now).process;
      this.#observe(host, process, "crash", this.#model.logOf(roleOf(host.id), disk), after);
    }
  }

  #observe(host: Host, before: Process, on: Observed["on"], log: string, after: Process): void {
    if (before.state === null || after.state === null) return;
    const { phaseOf } = this.#model;
    const seen: Observed = { role: roleOf(host.id), phase: phaseOf(before.state), on, log, to: phaseOf(after.state) };
    this.observed.set(Object.values(seen).join("|"), seen);
  }

  /** Returns the phase, such as `prepared`. For a process that is down, summarizes its log: `down (committed)`. */
  describeProcess(id: ProcessId, process: number): string {
    const { state, disk } = this.processes.at(process);
    const { phaseOf, logOf } = this.#model;
    return state === null ? `down (${logOf(roleOf(id), disk)})` : phaseOf(state);
  }

  /** Describes a message delivery, such as `p1 receives prepare(epoch 1) from c`. */
  describeDelivery(envelope: number): string {
    const { from, to, message } = this.envelopes.at(envelope);
    return `${to} receives ${describe(message)} from ${from}`;
  }

  /** Describes the result of a step, such as `is prepared; sends vote(epoch 1, vote yes) to c`. */
  describeResult({ process, sent }: Result): string {
    const { state, pending } = this.processes.at(process);
    const messages = sent.map((number) => {
      const { to, message } = this.envelopes.at(number);
      return `${describe(message)} to ${to}`;
    });
    const parts = [state === null ? "is down" : `is ${this.#model.phaseOf(state)}`];
    if (pending.length > 0) parts.push(`writes ${pending.map(({ record }) => record.type).join(", ")}`);
    if (messages.length > 0) parts.push(`sends ${messages.join(", ")}`);
    return parts.join("; ");
  }
}
