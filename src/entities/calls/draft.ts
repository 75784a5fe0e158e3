/**
 * Collects one write of an entity: it applies calls in order to a record in memory, and keeps their tasks and call IDs.
 * A run of a method counts only after its state and its tasks have passed all checks, so each call is whole or absent.
 */
import { parseInput } from "../../client/kv/standard-schema.ts";
import { assert, hasCode } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { Written } from "../background/overdue-check.ts";
import { afterWake, dueAlarm, planWake, withFailure } from "../core/alarms.ts";
import { type Applied, applyAlarm, applyMethod, type Position, type Thrown } from "../core/apply.ts";
import { alarmFailed, describeEntity, describeThrown, mismatch, withSubject } from "../core/errors.ts";
import { removeFields, without } from "../core/fields.ts";
import { MAX_EFFECT_BYTES, MAX_EFFECTS } from "../core/limits.ts";
import { type EntityRecord, MAX_SKEW_MS, NONE, timeOf } from "../core/record.ts";
import { isOutage } from "../store/read.ts";
import type { EntityTypeContext } from "../type-context.ts";
import { type Call, type CallId, callIdOf, describeRequest, type Outcome } from "./call.ts";
import { wakeEffect } from "./effects.ts";
import { admitEffect, bytesOfEffects, type Effect, type StagedEffect, stageEffect } from "./staged-effects.ts";

/** These end a write early, to keep it within the store's limits and to free the event loop. */
const MAX_ALARMS = 128;
const MAX_WRITTEN_BYTES = 512 * 1024;
const MAX_DECODED_BYTES = 4 * 1024 * 1024;
/** More than an entity can have at one time, so only alarms that keep setting themselves reach it. */
const MAX_REPEATED_ALARMS = 10_000;

export interface Receipt {
  readonly id: CallId;
  readonly value: ByteString;
}

export class Draft {
  readonly subject: string;
  readonly effects: StagedEffect[] = [];
  readonly receipts: Map<ByteString, Receipt> = new Map();
  /** See `Call.repeatedAlarms`. */
  repeatedAlarms = 0;
  /** The first alarm, if a call has run it because no worker had. */
  unattended: Written["unattended"];
  /** How late each alarm has run, in milliseconds. */
  lateness: readonly number[] = NONE;
  readonly #type: EntityTypeContext;
  readonly #key: string;
  readonly #stored: EntityRecord | null;
  readonly #admits: boolean;
  #record: EntityRecord | null;
  #now: number;
  #runs = 0;
  #alarms = 0;
  #lastAlarmAt = Number.NEGATIVE_INFINITY;
  #writtenBytes = 0;
  #decodedBytes = 0;

  /**
   * @param admits false in a transaction, which checks the limits of task types itself
   * @throws QuorateError if the record cannot be read
   */
  constructor(type: EntityTypeContext, key: string, stored: ByteString | undefined, admits: boolean) {
    this.subject = describeEntity(type.name, key);
    this.#type = type;
    this.#key = key;
    this.#admits = admits;
    this.#stored = this.#record = stored === undefined ? null : type.codec.readRecord(stored, this.subject);
    this.#now = timeOf(this.#stored, type.store.clock.wallClock());
    if (this.#stored !== null && this.#stored.now > this.#now) this.#warnOfClock(this.#stored.now - this.#now);
  }

  get isChanged(): boolean {
    return this.#record !== this.#stored;
  }

  get hasWrites(): boolean {
    return this.isChanged || this.receipts.size > 0 || this.effects.length > 0;
  }

  /**
   * Runs the due alarms, and then the call. Returns null if the write is full, so that the call must wait for the next.
   * @param stored the value that the call's ID has in the store
   */
  async apply(call: Call, stored?: ByteString): Promise<Outcome | null> {
    const { type, request } = call;
    const id = callIdOf(call);
    try {
      const receipt = id && (stored ?? this.receipts.get(id.key)?.value);
      if (id !== undefined && receipt !== undefined) return this.#repeat(call, id, receipt);
      // Another worker's clock may have found the task due.
      if (request.kind === "wake" && request.at <= this.#now + MAX_SKEW_MS) this.#now = Math.max(this.#now, request.at);
      while (dueAlarm(this.#record, this.#now) !== undefined) if (!(await this.#runAlarm(call))) return null;
      if (request.kind === "wake" && this.#record !== null) this.#record = afterWake(this.#record, request.at);
      if (!("method" in request)) return { result: "" };
      if (this.#isFull) return null;
      const invocation = { name: request.method, args: request.args, needsResult: request.kind === "method" };
      const position = this.#beginRun();
      const applied = applyMethod(type, position, invocation);
      if ("thrown" in applied) return applied;
      const subject = describeRequest(this.subject, request);
      const staged = this.#needsChecks(type, applied) ? await this.#check(call, applied, subject) : [];
      if (staged === null || "thrown" in staged) return staged;
      const value = id && (id.hash === null ? "" : type.codec.encrypt(`${id.hash}\n${applied.result}`));
      if (!this.#accept(applied, staged, value?.length ?? 0)) return null;
      if (id !== undefined) this.receipts.set(id.key, { id, value: value ?? "" });
      return { result: applied.result, run: { position, invocation, applied } };
    } catch (error) {
      return { error };
    }
  }

  /** Adds the wake-up that the record needs. Returns the value to store, or null if the entity is not stored. */
  async finish(): Promise<ByteString | null> {
    assert(this.isChanged, "an unchanged record would be encoded");
    if (this.#record === null) return null;
    const type = this.#type;
    const { record, wake } = planWake({ ...this.#record, now: this.#now });
    if (wake !== null) this.effects.push(await stageEffect(wakeEffect(type, this.#key, wake, this.subject)));
    return type.codec.writeRecord(record);
  }

  get #isFull(): boolean {
    return this.#decodedBytes >= MAX_DECODED_BYTES;
  }

  #beginRun(): Position {
    this.#decodedBytes += this.#record?.state.length ?? 0;
    return { key: this.#key, subject: this.subject, record: this.#record, now: this.#now };
  }

  #repeat({ type, request }: Call, id: CallId, receipt: ByteString): Outcome {
    if (id.hash === null) return { result: "" };
    const subject = describeRequest(this.subject, request);
    const text = type.codec.decrypt(receipt, subject);
    if (!text.startsWith(`${id.hash}\n`)) {
      const remedy = "give each call its own ID, or in a task its own step";
      throw mismatch(subject, `its callId belongs to a call with another method or other arguments: ${remedy}`);
    }
    if (id.isRenewed && !this.receipts.has(id.key) && this.#writtenBytes < MAX_WRITTEN_BYTES) {
      this.receipts.set(id.key, { id, value: type.codec.encrypt(text) });
      this.#writtenBytes += receipt.length;
    }
    return { result: text.slice(id.hash.length + 1) };
  }

  /**
   * Returns false if the write is full.
   * @throws QuorateError `ALARM_FAILED`, and leaves the alarm due
   */
  async #runAlarm(call: Call): Promise<boolean> {
    const { type, request } = call;
    const [record, alarm] = [this.#record, dueAlarm(this.#record, this.#now)];
    assert(record !== null && alarm !== undefined, "no alarm is due");
    if (this.#isFull || this.#alarms === MAX_ALARMS) return false;
    const subject = `${this.subject}: ${alarm.name}()`;
    let hasReturned = false;
    try {
      if (call.repeatedAlarms > MAX_REPEATED_ALARMS)
        throw invalidArgument(`${subject}: alarms keep setting times that are already due: give them a delay`);
      const applied = applyAlarm(type, this.#beginRun());
      if ("thrown" in applied) throw applied.thrown;
      hasReturned = true;
      const staged = this.#needsChecks(type, applied) ? await this.#check(call, applied, subject) : [];
      if (staged !== null && "thrown" in staged) throw staged.thrown;
      if (staged === null || !this.#accept(applied, staged, 0)) return false;
    } catch (error) {
      if (hasReturned && isOutage(type.state, error)) throw error;
      const reason = describeThrown(error);
      // The task now waits for its retry, so the record must not count on it for a later alarm.
      if (request.kind === "wake") this.#record = withFailure(afterWake(record, request.at), reason);
      throw alarmFailed(describeRequest(this.subject, request), alarm.name, `failed with ${reason}`, error);
    }
    if (request.kind !== "wake" && this.#alarms === 0 && alarm.failure === undefined) {
      // An alarm can be set for a time in the past.
      const dueAt = Math.max(alarm.at, this.#runs === 1 ? record.now : this.#now);
      this.unattended = { name: alarm.name, lateMs: this.#now - dueAt };
    }
    const setAt = this.#stored?.alarms.includes(alarm) ? this.#stored.now : this.#now;
    this.lateness = [...this.lateness, this.#now - Math.max(alarm.at, setAt)];
    this.#alarms += 1;
    if (alarm.at <= this.#lastAlarmAt) this.repeatedAlarms += 1;
    this.#lastAlarmAt = alarm.at;
    return true;
  }

  #needsChecks({ definition }: EntityTypeContext, { effects }: Applied<Effect>): boolean {
    return effects.length > 0 || definition.schema !== undefined;
  }

  /** Validates the state, and stages the tasks. Returns null if they do not fit into this write. */
  async #check(
    { type, inTrace }: Call,
    { record, effects }: Applied<Effect>,
    subject: string,
  ): Promise<StagedEffect[] | Thrown | null> {
    if (this.effects.length + effects.length > MAX_EFFECTS) return null;
    const { schema } = type.definition;
    const staged: StagedEffect[] = [];
    try {
      if (schema !== undefined && record !== null && record.state !== this.#record?.state) {
        const state = type.decode(record.state, subject);
        // A strict schema would refuse them after a rollback.
        removeFields(state, without(record.fields, type.fields));
        await parseInput(schema, state, `${subject}: the state`);
      }
      for (const effect of effects) staged.push(await inTrace(() => stageEffect(effect)).catch(naming(subject)));
      const bytes = bytesOfEffects(staged);
      if (bytes > MAX_EFFECT_BYTES) {
        const excess = `its tasks and messages have ${bytes} bytes, limit is ${MAX_EFFECT_BYTES}`;
        throw invalidArgument(`${subject}: ${excess}; store large data separately and pass a reference`);
      }
    } catch (thrown) {
      if (!hasCode(thrown, "INVALID_ARGUMENT", "REQUEST_TOO_LARGE")) throw thrown;
      return { thrown };
    }
    for (const [at, each] of this.#admits ? staged.entries() : [])
      await admitEffect(type.store, each, [...this.effects, ...staged.slice(0, at)]).catch(naming(subject));
    return staged;
  }

  /** Makes a run a part of the write, unless that is too large with it. The first run always fits. */
  #accept({ record }: Applied<Effect>, staged: readonly StagedEffect[], receiptBytes: number): boolean {
    const bytes = this.#writtenBytes + bytesOfEffects(staged) + receiptBytes;
    if (bytes > MAX_WRITTEN_BYTES && (this.#runs > 0 || this.#writtenBytes > 0)) return false;
    this.#runs += 1;
    this.#writtenBytes = bytes;
    this.#record = record;
    // A write may put a key only once. The first task with an ID is the one that is kept.
    const isNew = ({ write: { uniqueKey } }: StagedEffect): boolean =>
      uniqueKey === null || this.effects.every(({ write }) => write.uniqueKey !== uniqueKey);
    for (const each of staged) if (isNew(each)) this.effects.push(each);
    return true;
  }

  #warnOfClock(aheadMs: number): void {
    const subject = `entities ${JSON.stringify(this.#type.name)}`;
    const problem = `one was changed by a clock that is at least ${Math.round(aheadMs / 1_000)} s ahead of this process's`;
    const message = `${subject}: ${problem}, so alarms can run early or late: synchronize the clocks`;
    logOf(this.#type.store.clock).warnOnce(message, "QUORATE_ENTITY_CLOCK", subject);
  }
}

function naming(subject: string): (error: unknown) => never {
  return (error) => {
    throw withSubject(subject, error);
  };
}
