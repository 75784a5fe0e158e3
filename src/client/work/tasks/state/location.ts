/**
 * The keys through which the message of an unfinished task moves. It is under exactly one of them, and skips the stages
 * that do not apply:
 *
 *     dependencies ─▶ delay ───────────────────▶ per-key limits ─▶ queue ◀──▶ retry backoff
 *     j/              d/, or l/ with a limit key v/                m/         d/
 *
 * Dependencies come before the delay, because their results could expire during it.
 */
import type { ByteString, Compare, RequestOp } from "../../../../shared/wire/kv.ts";
import { comparison, isAbsent, putOp } from "../../../kv/requests.ts";
import { DEFAULT_PRIORITY } from "../../queue/sender.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { encodeLimitKey } from "./keys.ts";
import { type TaskLocation } from "./record.ts";

type Keys = Pick<TaskTypeContext, "keys" | "layout">;

/** A key at which a task's message may be. */
export interface MessageKey<Stage = "dependencies" | "delay" | "limits" | "worker"> {
  readonly key: ByteString;
  readonly waitsFor: Stage;
  /** Comparisons that hold if the message is at this key and no worker has claimed it. */
  readonly isUnclaimedHere: readonly Compare[];
}

/** Returns every key at which the task's message may be. There are at most six. */
export function possibleKeys({ keys, layout }: Keys, id: string, location: TaskLocation): readonly MessageKey[] {
  const { lane, priority, token, dueMs, key } = location;
  const found: MessageKey[] = [
    messageKey(layout.message(lane, priority, token), "worker", isAbsent(layout.claim(lane, token))),
    ...blockingKeys({ keys, layout }, id, location),
  ];
  if (dueMs === undefined) return found;
  found.push(messageKey(layout.delayed(dueMs, token), "delay"));
  if (key !== undefined) found.push(messageKey(keys.delayedKeyed(dueMs, encodeLimitKey(key), token), "delay"));
  return found;
}

/** Returns the keys at which the message of a task in the `blocked` state may be. There are at most three. */
export function blockingKeys(
  { keys }: Keys,
  id: string,
  { priority, token, key }: TaskLocation,
): readonly MessageKey<"dependencies" | "limits">[] {
  const dependencies = messageKey(keys.blockedMessage(id), "dependencies");
  if (key === undefined) return [dependencies];
  // Clients of earlier releases store every message of a backlog as if it had the default priority.
  const backlog = [...new Set([priority, DEFAULT_PRIORITY])].map((stored) =>
    messageKey(keys.keyedMessage(encodeLimitKey(key), stored, token), "limits"),
  );
  return [dependencies, ...backlog];
}

/** Where to put a message, and the keys that notify the workers. */
interface Target {
  readonly key: ByteString;
  readonly wakeKeys: readonly ByteString[];
}

/** Returns where a message goes if it has no pending dependencies and no slot. */
export function releaseTarget(typeContext: Keys & Pick<TaskTypeContext, "store">, location: TaskLocation): Target {
  const { keys, layout, store } = typeContext;
  const { lane, priority, token, dueMs = 0, key } = location;
  if (dueMs > store.clock.wallClock()) return delayTarget(typeContext, location, dueMs);
  if (key === undefined) return { key: layout.message(lane, priority, token), wakeKeys: [layout.wake(lane)] };
  const limitKey = encodeLimitKey(key);
  return { key: keys.keyedMessage(limitKey, priority, token), wakeKeys: [keys.backlogMarker(limitKey)] };
}

/** Returns where a message without a slot waits until `dueMs`. */
export function delayTarget({ keys, layout }: Keys, { lane, token, key }: TaskLocation, dueMs: number): Target {
  return key === undefined
    ? { key: layout.delayed(dueMs, token), wakeKeys: [layout.wake(lane)] }
    : { key: keys.delayedKeyed(dueMs, encodeLimitKey(key), token), wakeKeys: [keys.delayMarker] };
}

/** Returns the writes that store `message` at its `releaseTarget`. */
export function releaseOps(
  typeContext: Keys & Pick<TaskTypeContext, "store">,
  location: TaskLocation,
  message: ByteString,
): readonly RequestOp[] {
  const { key, wakeKeys } = releaseTarget(typeContext, location);
  return [putOp(key, message), ...wakeKeys.map((wakeKey) => putOp(wakeKey, ""))];
}

function messageKey<const Stage>(key: ByteString, waitsFor: Stage, ...conditions: Compare[]): MessageKey<Stage> {
  return { key, waitsFor, isUnclaimedHere: [comparison(key, { createRevision: 0 }, "!="), ...conditions] };
}
