/**
 * The pure core of entities: it applies one method or alarm to a record, and returns the next record with its tasks and
 * messages. Each run decodes its own state and changes no record, so a throw or a conflict leaves nothing to undo.
 */
import { assert, hasCode } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { dueAlarm } from "./alarms.ts";
import type { Behaviour, Methods } from "./behaviour.ts";
import { type Changes, changedAfterDeletion, EntityContext, snapshotOf } from "./entity-context.ts";
import { mismatch, notFound } from "./errors.ts";
import { describePath, fillFields, hasField, lacksField, without } from "./fields.ts";
import { MAX_RESULT_BYTES, MAX_VALUE_BYTES } from "./limits.ts";
import { type EntityRecord, NONE } from "./record.ts";

/** One entity at one moment. */
export interface Position {
  readonly key: string;
  /** Names the type and the key. */
  readonly subject: string;
  /** Null if the entity is not stored. */
  readonly record: EntityRecord | null;
  readonly now: number;
}

export interface Invocation {
  readonly name: string;
  readonly args: string;
  /** Unset for a message or an alarm, whose result is discarded. */
  readonly needsResult: boolean;
}

export interface Applied<Effect> {
  /** The same object if nothing has changed. */
  readonly record: EntityRecord | null;
  readonly result: string;
  readonly effects: readonly Effect[];
}

/** The method has thrown or exceeded a limit, as it would in any process. */
export interface Thrown {
  readonly thrown: unknown;
}

/** Returns a new copy of the state, with the fields that no `initial()` has supplied yet. */
export function stateOf(behaviour: Behaviour<unknown>, record: EntityRecord, subject: string): unknown {
  const state = behaviour.decode(record.state, subject);
  const unlisted = without(behaviour.fields, record.fields);
  if (unlisted.length > 0) fillFields(state, behaviour.initial(subject), unlisted);
  return state;
}

/** @throws QuorateError `NOT_FOUND`; `MISMATCH` or an error of decoding, if only this process is the cause */
export function applyMethod<Effect>(
  behaviour: Behaviour<Effect>,
  position: Position,
  invocation: Invocation,
): Applied<Effect> | Thrown {
  assert(dueAlarm(position.record, position.now) === undefined, "a method would pass a due alarm");
  const { methods, createdBy } = behaviour;
  const subject = `${position.subject}: ${invocation.name}()`;
  if (!Object.hasOwn(methods, invocation.name))
    throw mismatch(subject, "this process lacks the method: deploy a definition that has it");
  if (position.record === null && createdBy?.includes(invocation.name) === false) throw notFound(subject, createdBy);
  return run(behaviour, methods, position, invocation, subject);
}

/** Runs the first alarm, which must be due. It throws like `applyMethod`. */
export function applyAlarm<Effect>(behaviour: Behaviour<Effect>, position: Position): Applied<Effect> | Thrown {
  const { record, now } = position;
  const alarm = dueAlarm(record, now);
  assert(record !== null && alarm !== undefined, "an alarm would run early");
  const { name, args } = alarm;
  const subject = `${position.subject}: ${name}()`;
  if (!Object.hasOwn(behaviour.alarms, name))
    throw mismatch(subject, "this process lacks the alarm: add it to alarms, as an empty function if it is retired");
  const remaining = { ...position, record: { ...record, now, alarms: record.alarms.slice(1) } };
  return run(behaviour, behaviour.alarms, remaining, { name, args, needsResult: false }, subject);
}

function run<Effect>(
  behaviour: Behaviour<Effect>,
  functions: Methods,
  { key, record, now }: Position,
  { name, args, needsResult }: Invocation,
  subject: string,
): Applied<Effect> | Thrown {
  const given = behaviour.decode(args, subject) as unknown[];
  const state = record === null ? behaviour.initial(subject) : stateOf(behaviour, record, subject);
  const foreign = without(record?.fields ?? NONE, behaviour.fields).filter((path) => hasField(state, path));
  const { alarms = NONE, sent = 0 } = record ?? {};
  const changes: Changes<Effect> = { state, alarms, sent, effects: [], deleted: null, hasReturned: false };
  const entity = new EntityContext(behaviour, subject, key, now, changes);
  let returned: unknown;
  try {
    returned = behaviour.invoke(subject, () => functions[name]?.(entity, ...given));
  } catch (thrown) {
    return { thrown };
  } finally {
    changes.hasReturned = true;
  }
  if (changes.deleted === null) refuseDroppedFields(changes.state, foreign, subject);
  try {
    const result = needsResult ? behaviour.encode(returned, subject, "the result", MAX_RESULT_BYTES) : "";
    return { record: nextRecord(behaviour, record, changes, now, subject), result, effects: changes.effects };
  } catch (thrown) {
    if (!hasCode(thrown, "INVALID_ARGUMENT")) throw thrown;
    return { thrown };
  }
}

function refuseDroppedFields(state: unknown, foreign: readonly string[], subject: string): void {
  const dropped = foreign.find((path) => lacksField(state, path));
  if (dropped === undefined) return;
  const problem = `it drops the field ${describePath(dropped)}, which only the initial() of another deploy has`;
  throw mismatch(subject, `${problem}: keep it by spreading the state, or remove it by assigning undefined`);
}

function nextRecord(
  behaviour: Behaviour<unknown>,
  record: EntityRecord | null,
  { state: value, alarms, sent, deleted }: Changes<unknown>,
  now: number,
  subject: string,
): EntityRecord | null {
  if (deleted !== null) {
    if (snapshotOf(behaviour, value) !== deleted.snapshot) throw changedAfterDeletion(subject);
    return null;
  }
  const state = behaviour.encode(value, subject, "the state", MAX_VALUE_BYTES);
  if (alarms.length > 0 && alarms !== record?.alarms) {
    const bytes = byteStringOfText(JSON.stringify(alarms)).length;
    if (bytes > MAX_VALUE_BYTES) {
      const remedy = "use more keys, or one alarm for the earliest deadline";
      throw invalidArgument(
        `${subject}: its ${alarms.length} alarms have ${bytes} bytes, limit is ${MAX_VALUE_BYTES}; ${remedy}`,
      );
    }
  }
  if (record === null) return { now, fields: behaviour.fields, alarms, wakes: NONE, sent, state };
  const added = without(behaviour.fields, record.fields);
  if (state === record.state && alarms === record.alarms && sent === record.sent && added.length === 0) return record;
  const fields = added.length === 0 ? record.fields : [...record.fields, ...added].sort();
  return { now, fields, alarms, wakes: record.wakes, sent, state };
}
