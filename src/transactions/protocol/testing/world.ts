/**
 * Generates the successors of a global state.
 *
 * A state is an array of 16-bit words: the interned ID of each process (see `Moves`), the number of crashes so far, a
 * flag that is set once anything has failed, and one bit for each message in flight.
 */
import { countOf, latestOf } from "./history.ts";
import { type Facts, type LocalAction, Moves, type Result } from "./moves.ts";
import type { Plan } from "./plan.ts";
import type { Fault } from "./properties.ts";

/** The number of words in the bitmap of in-flight messages. */
const messageWords = 8;
const wordBits = 16;

/** Distinguishes protocol progress from external events, such as a new transaction or a crash. */
export const StepKind = { progress: 0, begin: 1, crash: 2, recovery: 3, loss: 4 } as const;
export type StepKind = (typeof StepKind)[keyof typeof StepKind];

export interface Successor {
  readonly words: readonly number[];
  readonly kind: StepKind;
  /** Describes the step in one line. It is a function so that the text is built only when needed. */
  readonly describeStep: () => string;
  /** The property that the step itself violates, or null. */
  readonly fault: Fault | null;
}

type Visit = (successor: Successor) => void;

export class World {
  readonly plan: Plan;
  readonly moves: Moves;
  readonly #count: number;

  constructor(plan: Plan) {
    this.plan = plan;
    this.moves = new Moves(plan);
    this.#count = this.moves.ids.length;
  }

  /** Returns the state in which every process has just started for the first time. */
  initial(): number[] {
    const words = Array.from({ length: this.#count + 2 + messageWords }, () => 0);
    for (const [at, process] of this.moves.initialProcesses().entries())
      words[at] = this.moves.start(at, process).process;
    return words;
  }

  factsOf(words: readonly number[]): Facts[] {
    return this.moves.ids.map((_, at) => this.moves.facts(at, words[at] as number));
  }

  /** Returns true if no process has crashed, timed out or voted no. */
  isFaultFree(words: readonly number[]): boolean {
    return words[this.#faultFlagIndex] === 0;
  }

  /**
   * Returns true if every process is up and has durably finished every transaction. Such a state is final only on a
   * reliable network, so the result is always false on a lossy one.
   */
  isFinal(words: readonly number[]): boolean {
    if (this.plan.network === "lossy") return false;
    return this.moves.ids.every((_, at) => {
      const { history, pending } = this.moves.processes.at(words[at] as number);
      const { isUp, inDoubt } = this.moves.facts(at, words[at] as number);
      const concluded = countOf(history.committed | history.aborted);
      return isUp && !inDoubt && pending.length === 0 && concluded === this.plan.transactions;
    });
  }

  /** Visits every successor of a state, in a fixed order. */
  forEach(words: readonly number[], visit: Visit): void {
    const { moves } = this;
    const all = this.factsOf(words);
    for (const [at, facts] of all.entries()) {
      const process = words[at] as number;
      if (!facts.isUp) {
        this.#step(visit, words, at, moves.start(at, process), StepKind.recovery, () => `${moves.ids[at]} restarts`);
        continue;
      }
      for (const action of facts.localActions) {
        if (this.#isEnabled(words, all, at, action)) this.#act(visit, words, at, action);
      }
      if (!this.#mayCrash(words)) continue;
      visitExternalEvent(visit, this.#afterCrash(words, at), StepKind.crash, () => `${moves.ids[at]} crashes`);
    }
    this.#visitDeliveries(visit, words, all);
  }

  #act(visit: Visit, words: readonly number[], at: number, action: LocalAction): void {
    const { moves } = this;
    const result = moves.act(at, words[at] as number, action);
    const next = [...words];
    if (action.type === "limit" || (action.type === "answer" && action.vote === "no")) next[this.#faultFlagIndex] = 1;
    const kind = action.type === "begin" ? StepKind.begin : StepKind.progress;
    this.#step(visit, next, at, result, kind, () => describeAction(moves.ids[at] as string, action));
  }

  /**
   * Returns true if the action is enabled. Only timers on a reliable network are restricted. A process retransmits only
   * if no message from or to it is in flight. It times out only if every process that it waits for has been down and
   * has no message to it in flight.
   */
  #isEnabled(words: readonly number[], all: readonly Facts[], at: number, action: LocalAction): boolean {
    if (this.plan.network === "lossy" || (action.type !== "limit" && action.type !== "resend")) return true;
    if (action.type === "resend") return !this.#hasMessageInFlight(words, (from, to) => from === at || to === at);
    const { waitsFor, epoch } = all[at] as Facts;
    return waitsFor.every((id) => {
      const other = this.moves.ids.indexOf(id);
      const { history } = this.moves.processes.at(words[other] as number);
      const isGone = !all[other]?.isUp || ((history.down >> epoch) & 1) === 1;
      return isGone && !this.#hasMessageInFlight(words, (from, to) => from === other && to === at);
    });
  }

  #mayCrash(words: readonly number[]): boolean {
    const { crashes } = this.plan;
    return crashes === null || (words[this.#crashCountIndex] as number) < crashes;
  }

  #afterCrash(words: readonly number[], at: number): number[] {
    const { moves, plan } = this;
    const coordinator = moves.processes.at(words[0] as number);
    const next = [...words];
    next[at] = moves.crash(at, words[at] as number, latestOf(coordinator.history.begun));
    if (plan.crashes !== null) next[this.#crashCountIndex] = (words[this.#crashCountIndex] as number) + 1;
    next[this.#faultFlagIndex] = 1;
    if (plan.network === "reliable") this.#dropMessages(next, (_, to) => to === at);
    return next;
  }

  #visitDeliveries(visit: Visit, words: readonly number[], all: readonly Facts[]): void {
    const { moves, plan } = this;
    this.#forEachMessage(words, (envelope, from, to) => {
      const next = [...words];
      if (plan.network === "reliable") clear(next, this.#count + 2, envelope);
      const isLost = plan.network === "reliable" && !all[from]?.isUp;
      if (isLost)
        visitExternalEvent(
          visit,
          next,
          StepKind.loss,
          () => `a message from ${moves.ids[from]} is lost before ${moves.describeDelivery(envelope)}`,
        );
      if (!all[to]?.isUp) return;
      const result = moves.receive(to, words[to] as number, envelope);
      this.#step(visit, next, to, result, StepKind.progress, () => moves.describeDelivery(envelope));
    });
  }

  #forEachMessage(words: readonly number[], visit: (envelope: number, from: number, to: number) => void): void {
    for (let word = 0; word < messageWords; word++) {
      for (let rest = words[this.#count + 2 + word] as number; rest !== 0; rest &= rest - 1) {
        const envelope = word * wordBits + 31 - Math.clz32(rest & -rest);
        visit(envelope, this.moves.senderOf(envelope), this.moves.recipientOf(envelope));
      }
    }
  }

  #hasMessageInFlight(words: readonly number[], matches: (from: number, to: number) => boolean): boolean {
    let found = false;
    this.#forEachMessage(words, (_, from, to) => {
      found ||= matches(from, to);
    });
    return found;
  }

  #dropMessages(words: number[], matches: (from: number, to: number) => boolean): void {
    this.#forEachMessage([...words], (envelope, from, to) => {
      if (matches(from, to)) clear(words, this.#count + 2, envelope);
    });
  }

  /**
   * Visits the state after a process's step. If the step has a forced write, also visits a crash before that write is
   * durable.
   */
  #step(
    visit: Visit,
    words: readonly number[],
    at: number,
    result: Result,
    kind: StepKind,
    describeCause: () => string,
  ): void {
    const describeStep = (): string => `${describeCause()}: ${this.moves.ids[at]} ${this.moves.describeResult(result)}`;
    visit({ words: this.#after(words, at, result), kind, describeStep, fault: result.fault });
    const { beforeSync } = result;
    if (beforeSync === null || !this.#mayCrash(words)) return;
    const next = this.#afterCrash(this.#after(words, at, beforeSync), at);
    visitExternalEvent(
      visit,
      next,
      StepKind.crash,
      () => `${describeCause()}: ${this.moves.ids[at]} crashes before its write is durable`,
    );
  }

  #after(words: readonly number[], at: number, { process, sent }: Pick<Result, "process" | "sent">): number[] {
    const next = [...words];
    next[at] = process;
    for (const envelope of sent) {
      if (this.plan.network === "reliable" && !this.#arrives(next, envelope)) {
        const to = this.moves.recipientOf(envelope);
        next[to] = this.moves.dropMessage(to, next[to] as number, envelope);
        continue;
      }
      const word = Math.floor(envelope / wordBits);
      if (word >= messageWords) throw new Error(`${this.plan.name} has more than ${messageWords * wordBits} messages`);
      next[this.#count + 2 + word] = (next[this.#count + 2 + word] as number) | (1 << (envelope % wordBits));
    }
    return next;
  }

  #arrives(words: readonly number[], envelope: number): boolean {
    const to = this.moves.recipientOf(envelope);
    return this.moves.facts(to, words[to] as number).isUp;
  }

  get #crashCountIndex(): number {
    return this.#count;
  }

  get #faultFlagIndex(): number {
    return this.#count + 1;
  }
}

function visitExternalEvent(visit: Visit, words: readonly number[], kind: StepKind, describeStep: () => string): void {
  visit({ words, kind, describeStep, fault: null });
}

function clear(words: number[], first: number, envelope: number): void {
  const at = first + Math.floor(envelope / wordBits);
  words[at] = (words[at] as number) & ~(1 << (envelope % wordBits));
}

function describeAction(id: string, action: LocalAction): string {
  switch (action.type) {
    case "begin":
      return `${id} begins`;
    case "answer":
      return `${id}'s resource votes ${action.vote}`;
    case "sync":
      return `${id}'s oldest write is durable`;
    case "resend":
      return `${id} retransmits`;
    case "limit":
      return `${id} times out`;
    default:
      return action satisfies never;
  }
}
