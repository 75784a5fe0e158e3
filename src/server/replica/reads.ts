/**
 * Linearizable reads that wait: all calls of a turn share one read id, which the engine turns into an index; they are
 * answered when that index is applied here. A read changes nothing, so what is refused or gets lost on its way (a
 * change of leader, a broken link) is simply asked again until its deadline. Whichever question is answered first counts:
 * between continents every answer may take longer than it is waited for before the next question.
 */
import type { QuorateError } from "../../errors.ts";
import { PendingMap } from "../../shared/collections/pending-map.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";

interface Waiter {
  readonly done: (error: QuorateError | null) => void;
  readonly deadline: number;
  /** It has its index, or was answered: no further question is on its behalf. */
  isServed: boolean;
}

interface Question {
  readonly waiters: readonly Waiter[];
  readonly askedAt: number;
  /** Another one is on behalf of the same waiters, or will be. */
  isRepeated: boolean;
}

/** Ask again when the engine has not answered for this long: the question or its answer may be lost. */
const ASK_AGAIN_MS = 300;
/** After a refusal, give the cluster this long to find a leader. */
const AFTER_REFUSAL_MS = 20;

export class Reads {
  /** Not asked yet. */
  #fresh: Waiter[] = [];
  readonly #asked = new PendingMap<Question>();
  /** Have an index that is not applied yet; in order of index. */
  #indexed: { index: number; waiters: readonly Waiter[] }[] = [];
  #notBefore = 0;

  get waiting(): boolean {
    return this.#fresh.length > 0 || this.#asked.size > 0 || this.#indexed.length > 0;
  }

  add(done: (error: QuorateError | null) => void, deadline: number): void {
    this.#fresh.push({ done, deadline, isServed: false });
  }

  /** True if the engine should be asked now; then `ask` names the question. */
  due(now: number): boolean {
    return this.#fresh.length > 0 && now >= this.#notBefore;
  }

  ask(id: number, now: number): void {
    this.#asked.set(id, { waiters: this.#fresh, askedAt: now, isRepeated: false });
    this.#fresh = [];
  }

  refused(id: number, now: number): boolean {
    const question = this.#asked.get(id);
    if (question === undefined) return false;
    this.#asked.delete(id);
    if (question.isRepeated) return true;
    this.#fresh = [...unserved(question), ...this.#fresh];
    this.#notBefore = now + AFTER_REFUSAL_MS;
    return true;
  }

  /** The status changed: what was refused may be asked at once. */
  retryNow(): void {
    this.#notBefore = 0;
  }

  /** The engine's answer. */
  indexed(id: number, index: number, applied: number): void {
    const question = this.#asked.get(id);
    if (question === undefined) return;
    this.#asked.delete(id);
    const waiters = unserved(question);
    for (const waiter of waiters) waiter.isServed = true;
    if (question.isRepeated) this.#fresh = this.#fresh.filter(({ isServed }) => !isServed);
    if (index <= applied) {
      for (const waiter of waiters) waiter.done(null);
      return;
    }
    let at = this.#indexed.length;
    while (at > 0 && (this.#indexed[at - 1]?.index ?? 0) > index) at--;
    this.#indexed.splice(at, 0, { index, waiters });
  }

  applied(index: number): void {
    let ready = 0;
    while (ready < this.#indexed.length && (this.#indexed[ready]?.index ?? 0) <= index) ready++;
    if (ready === 0) return;
    for (const { waiters } of this.#indexed.splice(0, ready)) for (const waiter of waiters) waiter.done(null);
  }

  /** Asks anew what got no answer, answers what is overdue, and returns how many reads that were. */
  expire(now: number): number {
    for (const [id, question] of this.#asked) {
      if (now - question.askedAt < ASK_AGAIN_MS) continue;
      const waiters = unserved(question);
      if (waiters.length === 0) this.#asked.delete(id);
      else if (!question.isRepeated) this.#fresh = [...waiters, ...this.#fresh];
      question.isRepeated = true;
    }
    let overdue = 0;
    const kept = <T extends readonly Waiter[]>(waiters: T): T | Waiter[] => {
      const left = inTime(waiters, now);
      overdue += waiters.length - left.length;
      return left;
    };
    this.#fresh = kept(this.#fresh);
    for (const group of this.#indexed) group.waiters = kept(group.waiters);
    return overdue;
  }

  stop(): void {
    const all = new Set([
      ...this.#fresh,
      ...[...this.#asked.values()].flatMap(unserved),
      ...this.#indexed.flatMap((group) => group.waiters),
    ]);
    this.#fresh = [];
    this.#asked.clear();
    this.#indexed = [];
    for (const waiter of all) waiter.done(etcdErrors.serverStopped());
  }
}

function unserved({ waiters }: Question): readonly Waiter[] {
  return waiters.some(({ isServed }) => isServed) ? waiters.filter(({ isServed }) => !isServed) : waiters;
}

function inTime<T extends readonly Waiter[]>(waiters: T, now: number): T | Waiter[] {
  if (waiters.every((waiter) => waiter.deadline > now)) return waiters;
  const kept: Waiter[] = [];
  for (const waiter of waiters) {
    if (waiter.deadline > now) {
      kept.push(waiter);
    } else {
      waiter.isServed = true;
      waiter.done(etcdErrors.timeout());
    }
  }
  return kept;
}
