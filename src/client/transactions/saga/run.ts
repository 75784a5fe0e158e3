/**
 * One saga in the hands of this process: what happened is put into the record, and only what the durable record says is
 * begun.
 *
 *     happening ──transition──▶ record ──guarded write──▶ attempts are begun ──▶ happening …
 *                                           │ owned no longer
 *                                           └──▶ all attempts are aborted, nothing more is written
 */
import type { Scheduled } from "../../../environment.ts";
import { assert, GrpcStatus, QuorateError } from "../../../errors.ts";
import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import type { Compare, RequestOp } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import { retryDelayMs } from "../../connection/retry-policy.ts";
import type { Store } from "../../connection/store.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { comparison, deleteOp, isAbsent, putOp, rangeRequest } from "../../kv/requests.ts";
import type { TtlLeases } from "../../session/ttl-leases.ts";
import type { Ownership } from "../ownership.ts";
import { SagaAttempt, storedOutput } from "./attempt.ts";
import { sagaCompensated } from "./errors.ts";
import type { SagaPlan, Step } from "./plan.ts";
import { encodeRecord, isUnderWay, type SagaPlace, type SagaRecord } from "./record.ts";
import {
  type Begin,
  type Happening,
  isBehindPivot,
  type Next,
  outputsOf,
  type StepKind,
  transition,
} from "./transitions.ts";

/** What all sagas of a type have in common. */
export interface RunParts {
  readonly store: Store;
  readonly plan: SagaPlan<unknown, unknown>;
  /** What is kept of those that have ended. */
  readonly kept: TtlLeases;
  /** `order`, `tcc/trip`: begins the keys that services are given. */
  readonly path: string;
  /** Of a whole saga, ms; then it is undone. */
  readonly timeoutMs: number;
}

/** A saga as it was when it was claimed. */
export interface Claimed {
  readonly id: string;
  readonly place: SagaPlace;
  readonly record: SagaRecord;
  readonly modRevision: number;
  readonly ownership: Ownership;
  /** What its record says is begun, and is to be; null: nobody knows what was begun by whom. */
  readonly begin: readonly Begin[] | null;
}

/** The largest record, as JSON; etcd takes 1.5 MiB in all. */
export const MOST_RECORD = 900_000;
/** An output of so many bytes is kept even in a full record: 100 of them fit in the rest of a request. */
const SMALL_OUTPUT = 1_024;
const MOST_PAUSE_MS = 10_000;

export class Run {
  readonly id: string;
  /** Resolves when this process has no more to do with it. Never rejects. */
  readonly ended: Promise<void>;
  readonly #parts: RunParts;
  readonly #place: SagaPlace;
  readonly #ownership: Ownership;
  readonly #attempts = new Map<string, SagaAttempt>();
  readonly #pauses = new Map<string, Scheduled>();
  readonly #happened: Happening[] = [];
  #wake: () => void = () => undefined;
  #record: SagaRecord;
  #modRevision: number;
  #leaving = false;
  #over = false;

  constructor(parts: RunParts, { id, place, record, modRevision, ownership, begin }: Claimed) {
    this.id = id;
    this.#parts = parts;
    this.#place = place;
    this.#record = record;
    this.#modRevision = modRevision;
    this.#ownership = ownership;
    if (begin === null) this.#happened.push({ is: "owned", takenOver: isBegun(record) });
    else for (const one of begin) this.#begin(one);
    this.ended = this.#drive();
  }

  /** Somebody wants it undone. */
  cancel(reason: string): void {
    this.#happen({ is: "cancelled", reason });
  }

  /** Begins nothing more; what is under way may end, and then others go on. */
  leave(): void {
    this.#leaving = true;
    for (const pause of this.#pauses.values()) pause.cancel();
    this.#pauses.clear();
    this.#wake();
  }

  /** What is under way is aborted, too. */
  abort(reason: QuorateError): void {
    this.leave();
    for (const attempt of this.#attempts.values()) attempt.abort(reason);
  }

  async #drive(): Promise<void> {
    const { session } = this.#ownership;
    const { store, timeoutMs } = this.#parts;
    const forget = session.onEnd((reason) => {
      this.#over = true;
      this.abort(reason);
    });
    const leftMs = this.#record.startedAt + timeoutMs - store.clock.wallClock();
    const deadline = Number.isFinite(leftMs)
      ? store.clock.after(Math.max(0, leftMs), () => this.cancel(`the saga timed out after ${timeoutMs} ms`))
      : null;
    try {
      while (!this.#over && isUnderWay(this.#record)) {
        const happening = this.#happened.shift();
        if (happening !== undefined) await this.#handle(happening);
        else if (this.#leaving && this.#attempts.size === 0) break;
        else await this.#next();
      }
      if (!this.#over && isUnderWay(this.#record)) await this.#ownership.release();
    } catch (error) {
      // Others go on: it is theirs already, or will be.
      this.abort(error instanceof QuorateError ? error : lostSaga(this.id, error));
      await this.#ownership.release();
    } finally {
      deadline?.cancel();
      forget();
      this.leave();
    }
  }

  #next(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    return promise;
  }

  #happen(happening: Happening): void {
    this.#happened.push(happening);
    this.#wake();
  }

  async #handle(happening: Happening): Promise<void> {
    if ("step" in happening) {
      const name = nameOf(happening.step, happening.kind);
      this.#attempts.delete(name);
      this.#pauses.delete(name);
    }
    const before = this.#record;
    const next = await this.#save(happening, (record) => this.#decide(record, happening, 0));
    if (next === null) return;
    this.#record = next.record;
    if (before.state === "running" && next.record.state !== "running") this.#giveUpRuns();
    // It was told to leave while this was written: whoever takes over begins them again.
    if (this.#leaving) return;
    if (next.pause !== null) this.#pause(next.pause);
    for (const begin of next.begin) this.#begin(begin);
  }

  /** @param more attempts that count as under way beside */
  #decide(record: SagaRecord, happening: Happening, more: number): Next {
    const { plan, store } = this.#parts;
    const busy = this.#attempts.size + this.#pauses.size + more;
    const moment = { at: store.clock.wallClock(), busy, leaving: this.#leaving };
    const next = transition(plan, record, happening, moment);
    if (happening.is !== "done" || happening.output === undefined) return next;
    const bytes = encodeRecord(next.record).length;
    if (bytes <= MOST_RECORD) return next;
    // The step has done its work, so it succeeds with as much of its output as the record can hold.
    const free = byteStringOfText(JSON.stringify(happening.output)).length - (bytes - MOST_RECORD);
    const output = storedOutput(happening.output, this.#parts.path, happening.step, Math.max(free, SMALL_OUTPUT));
    return transition(plan, record, { ...happening, output }, moment);
  }

  /** Makes a decision durable. Null: there was nothing to decide. @throws QuorateError if it is owned no longer */
  async #save(happening: Happening, decide: (record: SagaRecord) => Next): Promise<Next | null> {
    let next = decide(this.#record);
    while (next.record !== this.#record) {
      const revision = await this.#write(next.record);
      if (revision !== null) {
        this.#modRevision = revision;
        return next;
      }
      // Something was not as it should be: it was cancelled before this could be written, or is another's.
      const reason = await this.#cancellation();
      const before = this.#decide(this.#record, { is: "cancelled", reason }, 1).record;
      if (before === this.#record) throw lostSaga(this.id);
      next = this.#decide(before, happening, 0);
    }
    return null;
  }

  async #write(record: SagaRecord): Promise<number | null> {
    const { store } = this.#parts;
    const { session } = this.#ownership;
    using ctx = new OperationContext(store.clock, {}, session);
    const backoff = new Backoff(store.random, 10, MOST_PAUSE_MS);
    for (;;) {
      try {
        return await this.#ownership.write(await this.#guarded(record, ctx));
      } catch (error) {
        // What the store refuses for other reasons (no space, no permission) may be mended; nothing was written.
        if (!session.check()) throw error;
        // That of sagas which have ended, before its time: as when the store was restored from a backup.
        if (hasCode(error, "LEASE_NOT_FOUND")) this.#parts.kept.retire();
        await ctx.sleep(backoff.next());
      }
    }
  }

  async #guarded(
    record: SagaRecord,
    ctx: OperationContext,
  ): Promise<{ compare: readonly Compare[]; success: readonly RequestOp[] }> {
    const { plan, kept } = this.#parts;
    const { active, forward, owner, cancel, record: key } = this.#place;
    const asKnown = comparison(key, { modRevision: this.#modRevision });
    const value = encodeRecord(record);
    const wasBehind = isBehindPivot(plan, this.#record);
    // Here it is decided whether a cancellation came in time.
    const inTime = record.state === "running" || record.state === "done" ? [isAbsent(cancel)] : [];
    if (!isUnderWay(record)) {
      const lease = record.state === "stuck" ? 0n : await kept.lease(ctx);
      const over = [active, forward, owner, cancel].map((one) => deleteOp(one));
      return { compare: [asKnown, ...(wasBehind ? [] : inTime)], success: [putOp(key, value, lease), ...over] };
    }
    if (!wasBehind && isBehindPivot(plan, record)) {
      return {
        compare: [asKnown, ...inTime],
        success: [putOp(key, value), deleteOp(active), putOp(forward, record.shape)],
      };
    }
    return { compare: [asKnown], success: [putOp(key, value)] };
  }

  /** Why somebody wants it undone. @throws QuorateError if it is owned no longer, or nobody does */
  async #cancellation(): Promise<string> {
    const { store } = this.#parts;
    const { fence, key } = this.#ownership;
    using ctx = new OperationContext(store.clock, {}, this.#ownership.session);
    const [owner, cancel] = await Promise.all(
      [key, this.#place.cancel].map((one) => ctx.race(store.range(rangeRequest(one), ctx.callOptions()))),
    );
    const [reason] = cancel?.kvs ?? [];
    if (owner?.kvs[0]?.createRevision !== fence || reason === undefined) throw lostSaga(this.id);
    return textOf(reason.value);
  }

  #begin(begin: Begin): void {
    const { store, plan, path } = this.#parts;
    const step = stepOf(plan, begin.step);
    const { input, steps } = this.#record;
    const attempt = new SagaAttempt(step, begin, {
      clock: store.clock,
      what: path,
      input,
      id: this.id,
      path: `${path}/${encodeURIComponent(this.id)}`,
      fence: BigInt(this.#ownership.fence),
      outputs: outputsOf(this.#record),
      output: steps[begin.step]?.output ?? null,
    });
    this.#attempts.set(nameOf(begin.step, begin.kind), attempt);
    void attempt.ended.then((happening) => this.#happen(happening));
  }

  #pause({ step, kind, attempt }: Begin): void {
    const { store, plan } = this.#parts;
    const { retry, compensateRetry } = stepOf(plan, step);
    const delayMs = retryDelayMs(kind === "run" ? retry : compensateRetry, attempt, store.random);
    const timer = store.clock.after(delayMs, () => this.#happen({ is: "due", step, kind }));
    this.#pauses.set(nameOf(step, kind), timer);
  }

  /** It is to be undone: nothing that goes forward goes on. */
  #giveUpRuns(): void {
    const reason = sagaCompensated(this.id, this.#record.reason ?? "");
    for (const attempt of this.#attempts.values()) if (attempt.begin.kind === "run") attempt.abort(reason);
    for (const [name, pause] of this.#pauses) {
      const { step, kind } = partsOf(name);
      if (kind !== "run") continue;
      pause.cancel();
      this.#happen({ is: "due", step, kind });
    }
  }
}

/** Whether somebody had it before. */
function isBegun({ steps, audit }: SagaRecord): boolean {
  return Object.keys(steps).length > 0 || audit.length > 0;
}

function stepOf({ stages }: SagaPlan<unknown, unknown>, name: string): Step {
  const step = stages.flatMap(({ steps }) => steps).find((one) => one.name === name);
  assert(step !== undefined, `a saga's record begins the step ${name}, which its plan does not have`);
  return step;
}

function nameOf(step: string, kind: StepKind): string {
  return `${kind}/${step}`;
}

function partsOf(name: string): { readonly step: string; readonly kind: StepKind } {
  const at = name.indexOf("/");
  return { kind: name.slice(0, at) === "run" ? "run" : "compensate", step: name.slice(at + 1) };
}

function lostSaga(id: string, cause?: unknown): QuorateError {
  return new QuorateError(
    "FENCED",
    GrpcStatus.failedPrecondition,
    `this process no longer owns the saga ${id}, so nothing was written: stop working on it`,
    { cause },
  );
}
