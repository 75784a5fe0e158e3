/**
 * Gives each effect one owner, a step or the handler's run, so that it commits only if that owner succeeds.
 *
 * A `task.effect` beside running steps, outside their async contexts, may be the handler's or come from one of them through
 * a limiter. It is shared: it stays in this run, and the first of those steps to succeed stores it. A replay skips that
 * step's function, and so shows whether the handler makes the call itself.
 */
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { textOf } from "../../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { GuessedCaller, StepScope } from "../../../context/guesses/step-scope.ts";
import { byteStringOf, type Encoded } from "../../../kv/codec.ts";
import type { Effect, Effects } from "../state/effects.ts";
import { PATHS, type Step, type StoredEffects } from "../state/step-format.ts";
import type { Replay } from "./replay.ts";
import type { StepRunnerParts } from "./run-parts.ts";
import { warnAmbiguousCaller, warnDroppedEffect } from "./step-warnings.ts";

interface Owned {
  readonly effect: Effect;
  readonly owner: StepScope;
  /** Whether the async context has chosen the owner among several running steps. */
  readonly isContested: boolean;
}

interface Shared {
  readonly effect: Effect;
  /** The steps that were running when it was added. */
  readonly candidates: readonly StepScope[];
  /** See `Step.handlerCalls`. Null if it was not added in the handler's async context. */
  readonly call: string | null;
}

export class StepEffects {
  readonly #parts: StepRunnerParts;
  readonly #list: Effects;
  readonly #replay: Replay;
  readonly #running: ReadonlySet<StepScope>;
  /** These two hold the effects that no step has stored. */
  #owned: Owned[] = [];
  #shared: Shared[] = [];
  /** The stored effects that had the handler's async context, by key, until the handler adds them again. */
  readonly #unrepeated = new Map<ByteString, Omit<Shared, "candidates">>();
  #lastCall = { point: "", number: 0 };
  #hasStoredHandlerCalls = false;
  /** The contested and shared effects of this run by key, stored or not. */
  readonly #guessed = new Map<string, Omit<Shared, "call">>();
  #hasFailedStep = false;
  #isClosed = false;

  constructor(parts: StepRunnerParts, list: Effects, replay: Replay, running: ReadonlySet<StepScope>) {
    this.#parts = parts;
    this.#list = list;
    this.#replay = replay;
    this.#running = running;
  }

  /** Implements `step.effect`. */
  add(owner: StepScope, key: string, value: Encoded, isContested = false): void {
    if (owner.state === "done") {
      throw invalidArgument(
        `step.effect: the step ${JSON.stringify(owner.source.step)} has finished, so it cannot store the effect on ${JSON.stringify(key)}; await the work that adds it`,
      );
    }
    if (owner.state === "abandoned") warnDroppedEffect(this.#parts.typeContext, key, owner.source.step);
    if (owner.state !== "running" || this.#isClosed) return;
    // A failed attempt may have added it in the context of another step.
    const earlier = this.#hasFailedStep ? this.#guessed.get(key)?.effect : undefined;
    if (earlier !== undefined) {
      this.#list.remove([earlier]);
      this.#owned = this.#owned.filter(({ effect }) => effect !== earlier);
    }
    const effect = this.#list.add(key, value);
    this.#owned.push({ effect, owner, isContested });
    if (isContested) this.#guessed.set(key, { effect, candidates: [...this.#running] });
  }

  /** Implements `task.effect`. */
  addGuessed(caller: GuessedCaller, key: string, value: Encoded): void {
    const scope = caller.is === "unknown" ? caller.ended : caller.step;
    if (scope?.state === "failed" || scope?.state === "timedOut") return this.#warnDiscarded(key, scope);
    const candidates = [...this.#running];
    if (caller.is === "step") return this.add(caller.step, key, value, candidates.length > 1);
    const isUncertain = candidates.length > 0 || scope !== undefined;
    // What a failed step has left running can reach the handler's context too.
    if (isUncertain && (caller.is === "unknown" || this.#hasFailedStep)) {
      this.#warn(key, candidates.length > 0 ? "commits even if its step fails" : "is not stored with a step");
    }
    const isRepeated = this.#unrepeated.delete(byteStringOf(key, "a key"));
    const call = caller.is === "handler" ? this.#numberHandlerCall() : null;
    const effect = this.#list.add(key, value, isUncertain || isRepeated);
    if (candidates.length === 0) return;
    this.#guessed.set(key, { effect, candidates });
    this.#shared = [...this.#shared.filter((each) => this.#has(each)), { effect, candidates, call }];
  }

  /** A stored effect with the same number was the handler's own, even if this call has another key. */
  #numberHandlerCall(): string {
    const { point } = this.#replay;
    this.#lastCall = { point, number: this.#lastCall.point === point ? this.#lastCall.number + 1 : 1 };
    const call = `${point}.${this.#lastCall.number}`;
    for (const stored of this.#unrepeated.values()) if (stored.call === call) this.#list.remove([stored.effect]);
    return call;
  }

  /** Returns what a running step stores if it succeeds now. */
  of(step: StepScope): StoredEffects {
    const own = this.#owned.filter(({ owner }) => owner === step);
    const shared = this.#shared.filter((each) => each.candidates.includes(step) && this.#has(each));
    return {
      // If another step has added it, that one may run again.
      effects:
        own.length === 0
          ? undefined
          : own.map(({ effect, isContested }) => (isContested ? [effect[0], effect[1], true] : effect)),
      sharedEffects: shared.length === 0 ? undefined : shared.map(({ effect }) => effect),
      handlerCalls: shared.some(({ call }) => call !== null) ? shared.map(({ call }) => call) : undefined,
    };
  }

  /** Discards the effects of a step that has ended, except those that it stores. */
  end(step: StepScope, { effects = [], sharedEffects = [], handlerCalls }: StoredEffects): void {
    this.#hasFailedStep ||= step.state !== "done";
    const keys = new Set([...effects, ...sharedEffects].map(([key]) => key));
    this.#hasStoredHandlerCalls ||= handlerCalls !== undefined;
    this.#shared = this.#shared.filter(({ effect }) => !keys.has(effect[0]));
    for (const { effect, owner, isContested } of this.#owned) {
      if (keys.has(effect[0])) continue;
      if (owner === step) this.#list.remove([effect]);
      if (!isContested) continue;
      if (owner === step) this.#warnDiscarded(keyOf(effect), step);
      else if (step.state === "done")
        this.#warn(keyOf(effect), `depends on the step ${JSON.stringify(owner.source.step)}`);
    }
    this.#owned = this.#owned.filter(({ owner }) => owner !== step);
    if (this.#hasFailedStep) this.#warnOfCandidates(({ state }) => state === "failed" || state === "timedOut");
  }

  /** Adds the effects of a stored step. */
  restore({ effects, sharedEffects = [], handlerCalls, attempt, finished = 0 }: Step): void {
    const { delivery, log } = this.#parts;
    for (const [at, effect] of sharedEffects.entries()) {
      const call = handlerCalls?.[at] ?? null;
      if (call !== null) this.#unrepeated.set(effect[0], { effect, call });
      // After a failure or a snooze, a handler may choose other effects, so a missing call proves nothing.
      const isSameAttempt = attempt === delivery.attempt && finished > Number(log.data.get(PATHS.thrownAt) ?? 0);
      if (call === null || isSameAttempt) this.#list.restore([effect]);
    }
    this.#hasStoredHandlerCalls ||= handlerCalls !== undefined;
    if (effects !== undefined) this.#list.restore(effects);
  }

  /** A guessed effect of a step that `retry({ from })` has discarded may belong to a step that was kept. */
  onDiscarded({ sharedEffects = [], name }: Step): void {
    for (const effect of sharedEffects)
      this.#warn(keyOf(effect), `was discarded by a retry with the step ${JSON.stringify(name)}`);
  }

  /** Whether a later run must know that this one has thrown. */
  get dependsOnRun(): boolean {
    return this.#hasStoredHandlerCalls;
  }

  /** Returns the effects to commit with the task now. Warns about those of running steps, which are left out. */
  forCommit(): readonly Effect[] {
    for (const { effect, owner } of this.#owned)
      warnDroppedEffect(this.#parts.typeContext, keyOf(effect), owner.source.step);
    this.#warnOfCandidates(({ state }) => state !== "done");
    for (const each of this.#unrepeated.values()) {
      const outcome = this.#has(each) ? "counts as a step's" : "was discarded with an earlier run of the handler";
      this.#warn(keyOf(each.effect), outcome);
    }
    return this.#list.all.filter((effect) => !this.#owned.some((each) => each.effect === effect));
  }

  /** Drops the effects of the steps that are still running. Unless the run `commits`, a later one repeats those steps. */
  close(commits: boolean): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (commits) this.forCommit();
    this.#list.remove(this.#owned.splice(0).map(({ effect }) => effect));
    if (commits) for (const step of this.#running) step.state = "abandoned";
  }

  #has({ effect }: { readonly effect: Effect }): boolean {
    return this.#list.all.includes(effect);
  }

  /** Reports the kept effects that a step without a result may have added. */
  #warnOfCandidates(lacksResult: (step: StepScope) => boolean): void {
    for (const each of this.#guessed.values()) {
      const isKept = this.#has(each) && !this.#owned.some(({ effect }) => effect === each.effect);
      if (isKept && each.candidates.some(lacksResult))
        this.#warn(keyOf(each.effect), "is kept although a step beside it did not succeed");
    }
  }

  #warnDiscarded(key: string, { source }: StepScope): void {
    this.#warn(key, `was discarded with the failed step ${JSON.stringify(source.step)}`);
  }

  #warn(key: string, outcome: string): void {
    warnAmbiguousCaller(this.#parts.typeContext, "effect", key, outcome);
  }
}

function keyOf([key]: Effect): string {
  return textOf(key);
}
