/**
 * The life cycle of a task, as one pure function from a task and an event to conditions and writes. Other modules read,
 * call `transition` and commit. The queue alone claims a message, counts its attempts and promotes it from `d/`.
 *
 *     submit ─▶ dependencies ─unblock─▶ delay ─promote─▶ limits ─admit─▶ queue ─(claim)─▶ held ─finish─▶ finished
 *               j/                      d/, l/           v/   ◀─preempt─ m/   ◀──release── │               │
 *                                         ▲               ▲                                │       submit (a retry),
 *                                         │               └─────────────defer──────────────┤       remove, expiry
 *                                         └───────retry, snooze, suspend, continue─────────┘
 *
 * A task skips the places that do not apply to it. Dependencies come before the delay, because their outcomes are copied
 * while it is blocked. A task that keeps its slot, as a retry does, returns straight to the queue. `resume`, `wakeForCleanup` and
 * `reschedule` end a delay early. A
 * task that no worker holds can also be finished, removed, or replaced by a debounced submission. A message that cannot be
 * read moves on unchanged until a worker claims it, and then `unreadable` fails its task.
 *
 * Invariants: the message of an unfinished task is under exactly one key, which its record determines, and a finished task
 * has only its outcome (`endings.ts`).
 */

import { comparison, deleteOp, deletePrefixOp, isAbsent, prefixEnd, putOp } from "../../../client/kv/requests.ts";
import { wakeOps } from "../../../client/session/combine-writes.ts";
import type { ByteString, RequestOp, TxnRequest } from "../../../shared/wire/kv.ts";
import { resetCountOp } from "../../queue/store/attempt-count.ts";
import { decodeLenient } from "../../queue/store/envelope.ts";
import { returnTicketOps } from "../../queue/store/return-ticket.ts";
import { continuation } from "./continuation.ts";
import { deleteOutcome, deleteUnfinished, finish, labelsOf, remove, unreadable } from "./endings.ts";
import type { Change, Deadline, Rescheduling, Submission, Suspending, TaskEvent, Writes, Yielding } from "./events.ts";
import { claimKeyOf, type KeySpace, type Position, type Task } from "./stage.ts";
import { withBackoffs } from "./step-backoffs.ts";
import {
  decodeBlocked,
  decodeHistory,
  encodeBlocked,
  encodeOpen,
  encodeSlot,
  encodeStartTime,
  isOnlyAdmitted,
  type MessageFields,
  storedPartition,
  withFields,
} from "./task/format.ts";
import { recountOps } from "./task/group-format.ts";
import { encodeLimitKey } from "./task/keys.ts";
import { indexOps } from "./task/labels.ts";
import { generationOf, splitValue } from "./task/large-value.ts";
import { encodeJson, MAX_LISTED_WAITS, needsMailbox, type OpenRecord, type TaskLocation } from "./task/record.ts";
import { formerHolderOp, freeOnCancelOp, takeKeyOp } from "./unique-marker.ts";

const UNCLAIMED = ["dependencies", "delay", "limits", "queue"] as const;
/** A shorter wait is not carried through a key's backlog, so that a punctual worker moves the message unchanged. */
const MIN_KEYED_WAIT_MS = 100;

/** The positions in which each event can happen. */
export const FROM: Readonly<Record<TaskEvent["type"], readonly Position[]>> = {
  submit: ["absent", "finished", "dependencies", "delay"],
  setDeadline: ["absent"],
  unblock: ["dependencies"],
  promote: ["delay"],
  admit: ["limits"],
  preempt: ["queue"],
  useSlot: ["held"],
  defer: ["held"],
  recordErrors: ["held"],
  recordStart: ["held"],
  checkpoint: ["held"],
  progress: ["held"],
  beginSteps: ["held"],
  release: ["held"],
  retry: ["held"],
  snooze: ["held"],
  suspend: ["held"],
  continue: ["held"],
  resume: ["delay"],
  wakeForCleanup: ["delay"],
  reschedule: UNCLAIMED,
  requestCancellation: [...UNCLAIMED, "claimed"],
  finish: [...UNCLAIMED, "held"],
  unreadable: ["dependencies", "held"],
  remove: [...UNCLAIMED, "finished"],
};

/**
 * Returns null if the event does not apply to the task.
 * @param now in Unix milliseconds
 */
export function transition(space: KeySpace, task: Task, event: TaskEvent, now: number): Change | null {
  if (!FROM[event.type].includes(task.position)) return null;
  const writes = writesOf(space, task, event, now);
  if (writes === null) return null;
  const { compare, wakeKeys = [] } = writes;
  return { ...writes, compare: compare === undefined ? task.unchanged : [...task.unchanged, ...compare], wakeKeys };
}

/** Returns changes of different tasks as one transaction. Send it as it is: its wake-ups could collide with other writes. */
export function requestOf(...changes: readonly Change[]): TxnRequest {
  const success = [...changes.flatMap((change) => change.success), ...wakeOps(changes)];
  return { compare: changes.flatMap(({ compare }) => compare), success, failure: [] };
}

function writesOf(space: KeySpace, task: Task, event: TaskEvent, now: number): Writes | null {
  const { id, record, message } = task;
  if (event.type === "submit") return submit(space, task, event, now);
  if (event.type === "setDeadline") return { success: deadlineOps(space, id, event.deadline) };
  if (event.type === "remove") return remove(space, task, event, now);
  if (record?.state !== "open") return null;
  if (event.type === "finish") return finish(space, task, record, event, now);
  if (event.type === "unreadable") return unreadable(space, task, record, event, now);
  if (event.type === "requestCancellation") return requestCancellation(space, id, record);
  return message === undefined ? null : new OpenTask(space, task, record, message, now).apply(event);
}

function requestCancellation({ keys }: KeySpace, id: string, record: OpenRecord): Writes {
  const success = [putOp(keys.cancellation(id), record.messageId)];
  if (record.unique !== undefined) success.push(freeOnCancelOp(keys, id, record, record.unique));
  return { success };
}

function submit(space: KeySpace, task: Task, event: Submission, now: number): Writes | null {
  const { keys } = space;
  const { id, record } = task;
  const { location, parent, labels, after, join, run, deadline } = event;
  if (record?.state === "done" || record?.state === "cancelled") return null;
  const success = [
    putOp(keys.record(id), encodeOpen({ ...location, parent, labels })),
    ...deadlineOps(space, id, deadline),
  ];
  success.push(...indexOps(keys, id, labels, labelsOf(task)));
  const { unique, messageId } = location;
  if (event.isCancelled === true) {
    success.push(putOp(keys.cancellation(id), messageId));
    const { replacedBy } = decodeHistory(task.history);
    if (unique !== undefined) success.push(formerHolderOp(keys, unique.name, { id, messageId, replacedBy }));
  } else if (unique !== undefined) {
    success.push(takeKeyOp(keys, id, location, unique));
  }
  let target: Partial<Target> = {};
  if (after.length > 0) {
    success.push(putOp(keys.blocked(id), encodeBlocked({ ...location, after, join, run })));
    target = { messageKey: keys.blockedMessage(id) };
  } else if (location.key !== undefined) {
    target = nextTarget(space, location, now);
  }
  if (record === null) return { success, ...target };
  if (record.state === "failed") success.push(...recountOps(keys, id, "open"));
  // A holder reads and deletes a checkpoint only if the task has run before.
  if (task.keptCheckpoint !== undefined)
    success.push(
      putOp(keys.checkpoint(id), task.keptCheckpoint),
      resetCountOp(space.layout.attempts(location.messageId)),
    );
  // A transaction cannot both delete and put a key.
  const rewritten = [target.messageKey, ...success.map((op) => op.type === "put" && op.request.key)];
  const earlier = record.state === "open" ? deleteUnfinished(space, task, record) : deleteOutcome(space, task, record);
  const obsolete = earlier.filter((op) => op.type !== "deleteRange" || !rewritten.includes(op.request.key));
  return { success: [...success, ...obsolete], ...target };
}

function deadlineOps({ keys }: KeySpace, id: string, deadline: Deadline | undefined): RequestOp[] {
  return deadline === undefined ? [] : [putOp(keys.queueTimeout(id), encodeJson(deadline.ms), deadline.lease)];
}

/** Where to put a message, and the keys that notify the workers. */
interface Target {
  readonly messageKey: ByteString;
  readonly wakeKeys: readonly ByteString[];
}

/** Returns where a message goes if it has no pending dependencies. With a limit key, it must pass the limits. */
function nextTarget(space: KeySpace, location: TaskLocation, now: number): Target {
  const { dueMs = 0, key } = location;
  if (dueMs > now) return delayTarget(space, location, dueMs);
  return key === undefined ? queueTarget(space, location) : limitsTarget(space, location, key);
}

export function delayTarget(
  { keys, layout }: KeySpace,
  { partition, messageId, key }: TaskLocation,
  dueMs: number,
): Target {
  return key === undefined
    ? { messageKey: layout.delayed(dueMs, messageId), wakeKeys: [layout.wake(partition)] }
    : { messageKey: keys.delayedKeyed(dueMs, encodeLimitKey(key), messageId), wakeKeys: [keys.delayMarker] };
}

function limitsTarget({ keys }: KeySpace, { priority, messageId }: TaskLocation, key: string): Target {
  const limitKey = encodeLimitKey(key);
  return { messageKey: keys.keyedMessage(limitKey, priority, messageId), wakeKeys: [keys.backlogMarker(limitKey)] };
}

export function queueTarget({ layout }: KeySpace, location: TaskLocation): Target {
  const messageKey = layout.message(storedPartition(location), location.priority, location.messageId);
  return { messageKey, wakeKeys: [layout.wake(location.partition)] };
}

type Move = Exclude<
  TaskEvent,
  { readonly type: "submit" | "setDeadline" | "remove" | "finish" | "unreadable" | "requestCancellation" }
>;

/** The transitions that keep a task unfinished. */
class OpenTask {
  readonly #space: KeySpace;
  readonly #task: Task;
  readonly #record: OpenRecord;
  readonly #message: NonNullable<Task["message"]>;
  readonly #now: number;

  constructor(space: KeySpace, task: Task, record: OpenRecord, message: NonNullable<Task["message"]>, now: number) {
    this.#space = space;
    this.#task = task;
    this.#record = record;
    this.#message = message;
    this.#now = now;
  }

  apply(event: Move): Writes | null {
    const [space, record, now] = [this.#space, this.#record, this.#now];
    const { keys } = space;
    const { id, blocked, slot, holder } = this.#task;
    const { key } = record;
    switch (event.type) {
      case "unblock": {
        if (blocked === undefined) return null;
        const putAfter = putOp(keys.after(id), encodeJson(decodeBlocked(blocked.key, blocked.value).after));
        const fields = key === undefined ? {} : { readyAt: now };
        return this.#move(nextTarget(space, record, now), fields, deleteOp(blocked.key), putAfter);
      }
      case "promote":
        if (key === undefined || !this.#message.key.startsWith(keys.allDelayedKeyed)) return null;
        return this.#move(limitsTarget(space, record, key), this.#readySince(space.layout.dueOf(this.#message.key)));
      case "admit": {
        const putSlot = event.takesSlot ? this.#slotKeys.map((each) => putOp(each, encodeSlot(record))) : [];
        const returnKey = event.getsTicket === true && event.takesSlot && key !== undefined ? encodeLimitKey(key) : "";
        const fields = { hasYielded: false, returnKey, ...(event.isRated && { isRated: true }) };
        const tickets =
          event.getsTicket === true && key !== undefined ? [keys.ticket(encodeLimitKey(key), record.messageId)] : [];
        const putTicket = tickets.map((each) => putOp(each, encodeSlot(record)));
        return this.#move(queueTarget(space, record), fields, ...putSlot, ...putTicket);
      }
      case "preempt": {
        if (key !== undefined && event.isPaused === true) {
          const absent = [claimKeyOf(space, record), keys.cancellation(id), ...this.#slotKeys];
          return { ...this.#move(limitsTarget(space, record, key), {}), compare: absent.map((each) => isAbsent(each)) };
        }
        if (key === undefined || slot === undefined) return null;
        const compare = [isAbsent(claimKeyOf(space, record))];
        return { ...this.#move(limitsTarget(space, record, key), {}, deleteOp(slot.key)), compare };
      }
      case "useSlot":
        if (slot === undefined) return null;
        return {
          compare: [comparison(slot.key, { modRevision: slot.modRevision })],
          success: [event.keepsSlot ? putOp(slot.key, "") : deleteOp(slot.key)],
        };
      case "defer": {
        if (key === undefined) return null;
        // A task that has kept its slot through a delay must not be passed by the later ones of its key.
        const fields = { isRated: false, hasYielded: false };
        const saved = event.savesRecord === true ? [this.#put(record)] : [];
        return this.#release(this.#move(limitsTarget(space, record, key), fields, ...saved), "uncounted");
      }
      case "recordErrors":
        return { success: [this.#put(record)] };
      case "recordStart":
        return { success: [putOp(keys.startTime(id), encodeStartTime(holder?.fence ?? 0n, event.at), event.lease)] };
      case "checkpoint":
        return this.#checkpoint(event.value, generationOf(holder?.fence ?? 0n, event.number));
      case "progress":
        return { success: [putOp(keys.progress(id), event.value)] };
      case "beginSteps": {
        if (record.hasSteps) return null;
        const next = { ...record, hasSteps: true };
        const { messageKey } = queueTarget(space, next);
        const value = withFields(this.#message, { partition: storedPartition(next) });
        return { success: [deleteOp(this.#message.key), putOp(messageKey, value), this.#put(next)] };
      }
      case "release": {
        const { wakeKeys } = queueTarget(space, record);
        const success = event.hasRun === true ? this.#endRun() : [];
        if (event.savesRecord === true)
          success.push(this.#put(record), ...(event.hasRun === true ? [] : this.#deleteStartTime));
        return { success, wakeKeys, attempt: event.isCounted ? "counted" : "uncounted" };
      }
      case "retry": {
        const next = event.delayMs === 0 ? record : { ...record, dueMs: now + event.delayMs };
        if (event.needsAdmission === true) {
          const others = [this.#put(next), ...this.#slotKeys.map((each) => deleteOp(each))];
          return this.#release(this.#move(nextTarget(space, next, now), this.#yielded, ...others), "counted");
        }
        const target = nextTarget(space, { ...next, key: undefined }, now);
        return this.#release(this.#move(target, {}, this.#put(next)), "counted");
      }
      case "snooze": {
        // Even a delay of 0 leaves the queue, so that the task lines up behind those that are waiting.
        const dueMs = now + event.delayMs;
        const putRecord = this.#put({ ...record, dueMs, waitsForKey: event.waitsForKey });
        return this.#release(this.#move(this.#yieldTarget(event, dueMs), this.#yielded, putRecord), "uncounted", event);
      }
      case "continue": {
        const message = { key: this.#message.key, value: this.#value("", this.#yielded) };
        const { value, writes } = continuation(space, record.messageId, message, event);
        const { messageKey, wakeKeys } = this.#yieldTarget(event, now);
        const next = { ...record, dueMs: now, reason: undefined, errors: undefined };
        const success = [deleteOp(message.key), putOp(messageKey, value), this.#put(next), ...writes];
        return this.#release({ success, wakeKeys }, "deleted", event);
      }
      case "suspend":
        return this.#suspend(event);
      case "resume":
      case "wakeForCleanup": {
        const { waits: _, dueMs: __, waitsForKey: ___, ...next } = record;
        if (record.waits === undefined && event.type === "resume") return null;
        // The cleanup would be postponed and woken again without a pause.
        if (record.postponed?.isCleanup === true) return null;
        const target = slot === undefined ? nextTarget(space, next, now) : queueTarget(space, next);
        const arrivedAt = event.type === "resume" ? event.arrivedAt : undefined;
        const fields = this.#readySince(Math.min(arrivedAt ?? now, record.dueMs ?? now));
        return this.#move(target, fields, this.#put(next), deletePrefixOp(keys.notices(id)));
      }
      case "reschedule":
        return this.#reschedule(event);
    }
  }

  get #slotKeys(): readonly ByteString[] {
    const { key } = this.#record;
    return key === undefined ? [] : [this.#space.keys.slot(encodeLimitKey(key), this.#task.id)];
  }

  /** Lets the limiter alternate between tasks that keep returning and those that have waited longest. */
  get #yielded(): Partial<MessageFields> {
    return this.#record.key === undefined ? {} : { hasYielded: true };
  }

  #readySince(at: number): Partial<MessageFields> {
    const waitedMs = Math.round(this.#now - at);
    return waitedMs >= (this.#record.key === undefined ? 0 : MIN_KEYED_WAIT_MS) ? { waitedMs } : {};
  }

  /** Records that a run was interrupted now. After an unknown outcome the message may have moved, and is then left alone. */
  #endRun(): RequestOp[] {
    const { key } = this.#message;
    const failure = [putOp(key, this.#value(key, { readyAt: this.#now }))];
    return [{ type: "txn", request: { compare: [isAbsent(key)], success: [], failure } }, ...this.#deleteStartTime];
  }

  get #deleteStartTime(): RequestOp[] {
    const { id, holder } = this.#task;
    return holder?.mayHave.startTime === true ? [deleteOp(this.#space.keys.startTime(id))] : [];
  }

  #yieldTarget({ keepsSlot = false }: Yielding, dueMs: number): Target {
    return delayTarget(this.#space, keepsSlot ? { ...this.#record, key: undefined } : this.#record, dueMs);
  }

  #put(record: OpenRecord): RequestOp {
    return putOp(this.#space.keys.record(this.#task.id), encodeOpen(record));
  }

  #value(messageKey: ByteString, fields: Partial<MessageFields>): ByteString {
    const { readyMessages } = this.#space.keys;
    const entersQueue = messageKey.startsWith(readyMessages) && !this.#message.key.startsWith(readyMessages);
    if (entersQueue) {
      return withFields(this.#message, ({ waitedMs }) => ({
        ...fields,
        readyAt: this.#now - (fields.waitedMs ?? waitedMs),
        waitedMs: 0,
      }));
    }
    return Object.keys(fields).length === 0 ? this.#message.value : withFields(this.#message, fields);
  }

  #move({ messageKey, wakeKeys }: Target, fields: Partial<MessageFields>, ...others: RequestOp[]): Writes {
    const { key } = this.#message;
    const value = this.#value(messageKey, fields);
    const isReturn = this.#record.key !== undefined && this.#task.position !== "limits" && key !== messageKey;
    if (isReturn && messageKey.startsWith(this.#space.keys.readyMessages))
      others.push(
        ...returnTicketOps(this.#space.layout, decodeLenient(key, value, 0).envelope, this.#record.messageId),
      );
    if (key !== messageKey) return { success: [deleteOp(key), putOp(messageKey, value), ...others], wakeKeys };
    return { success: value === this.#message.value ? others : [putOp(key, value), ...others], wakeKeys };
  }

  /** Ends the holder's claim. A retry, whose attempt is counted, leaves the task's slot alone. */
  #release(writes: Writes, attempt: NonNullable<Change["attempt"]>, { keepsSlot = false }: Yielding = {}): Writes {
    const { id, holder } = this.#task;
    const obsolete = [
      ...(attempt === "counted" || keepsSlot ? [] : this.#slotKeys),
      ...(holder?.mayHave.startTime === true ? [this.#space.keys.startTime(id)] : []),
    ];
    // A slot that does not locate its task cannot be preempted.
    const kept = keepsSlot ? this.#slotKeys.map((key) => putOp(key, "")) : [];
    return { ...writes, success: [...writes.success, ...kept, ...obsolete.map((key) => deleteOp(key))], attempt };
  }

  #checkpoint(value: ByteString, generation: ByteString): Writes {
    const { id, holder } = this.#task;
    const [key, prefix] = [this.#space.keys.checkpoint(id), this.#space.keys.checkpointChunks(id)];
    const { head, chunks } = splitValue(key, value, generation);
    const earlier = holder?.mayHave.checkpointChunks === true ? [deleteOp(prefix, prefix + generation)] : [];
    return { success: [putOp(key, head), ...earlier], chunks: chunks.map((chunk) => putOp(...chunk)) };
  }

  /** The transaction looks for a notice that the holder has not seen, or a cancellation, and then makes the task due at once. */
  #suspend(event: Suspending): Writes {
    const { suspension, seenRevision, hasNotices, isCleaningUp = false, isDue = false } = event;
    const [space, record] = [this.#space, this.#record];
    const { id } = this.#task;
    const notices = space.keys.notices(id);
    const compare = isCleaningUp ? [] : [isAbsent(space.keys.cancellation(id))];
    if (suspension.waits.some(needsMailbox) || suspension.waits.length === MAX_LISTED_WAITS) {
      compare.push(comparison(notices, { modRevision: seenRevision + 1 }, "<", prefixEnd(notices)));
    }
    const value = this.#value("", this.#yielded);
    const delay = (next: OpenRecord & { readonly dueMs: number }): RequestOp[] => [
      putOp(this.#yieldTarget(event, next.dueMs).messageKey, value),
      this.#put(next),
    ];
    const resume = delay({ ...record, dueMs: this.#now });
    const request = { compare, success: delay({ ...record, ...suspension }), failure: resume };
    const moves: RequestOp[] = isDue ? resume : [{ type: "txn", request }];
    const success = [deleteOp(this.#message.key), ...moves];
    if (hasNotices) success.push(deletePrefixOp(notices));
    return this.#release({ success, wakeKeys: this.#yieldTarget(event, 0).wakeKeys }, "uncounted", event);
  }

  #reschedule({ delayMs, priority = this.#record.priority, deadline, backoffs }: Rescheduling): Writes | null {
    const { dueMs: oldDueMs, ...others } = this.#record;
    if (backoffs !== undefined && others.waits !== undefined && this.#task.position === "delay") {
      return this.#moveTo(withBackoffs({ ...this.#record, priority }, backoffs));
    }
    // The waits of a suspended task decide when it resumes.
    if (this.#task.cancellation !== undefined || (others.waits !== undefined && delayMs !== undefined)) return null;
    const dueMs = delayMs === undefined ? oldDueMs : delayMs > 0 ? this.#now + delayMs : undefined;
    const waitsForKey = delayMs === undefined ? others.waitsForKey : undefined;
    const writes = this.#moveTo({ ...others, priority, waitsForKey, ...(dueMs !== undefined && { dueMs }) });
    return { ...writes, success: [...writes.success, ...deadlineOps(this.#space, this.#task.id, deadline)] };
  }

  #moveTo(next: OpenRecord): Writes {
    const [space, message, now] = [this.#space, this.#message, this.#now];
    const { blocked, slot, position } = this.#task;
    if (position === "delay" && next.waits !== undefined && (next.dueMs ?? 0) <= now) {
      // A holder that finds waits takes their due time for the present, and this client's clock may be ahead.
      const { waits: _, dueMs: __, ...resumed } = next;
      return this.#moveTo(resumed);
    }
    const fields = next.priority === this.#record.priority ? {} : { priority: next.priority };
    if (blocked !== undefined) {
      const putBlocked = putOp(
        blocked.key,
        encodeBlocked({ ...decodeBlocked(blocked.key, blocked.value), dueMs: undefined, ...next }),
      );
      return { success: [putOp(message.key, this.#value(message.key, fields)), this.#put(next), putBlocked] };
    }
    const withSlot = nextTarget(space, { ...next, key: undefined }, now);
    if (position === "queue" && withSlot.messageKey === message.key) return { success: [this.#put(next)] };
    // A task that waits for a retry keeps its slot. One that was only admitted passes its key's limits again.
    const keepsSlot = slot !== undefined && (position !== "queue" || !isOnlyAdmitted(slot, message));
    const target = keepsSlot ? withSlot : nextTarget(space, next, now);
    if (target.messageKey === message.key) {
      if (fields.priority === undefined) return { success: [this.#put(next)] };
      // A promotion in flight compares only the create revision, and would restore the old priority. So the key must change.
      if (position === "delay" && next.dueMs !== undefined) return this.#moveTo({ ...next, dueMs: next.dueMs + 1 });
    }
    return this.#move(
      target,
      fields,
      this.#put(next),
      ...(slot === undefined || keepsSlot ? [] : [deleteOp(slot.key)]),
    );
  }
}
