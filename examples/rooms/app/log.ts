/** A room's log. Only the room's owner appends to it, and any process can read it. */
import { get, type OwnedPartition, put, type Quorate } from "quorate";
import type { Draft, Message } from "./model.ts";

const keysOf = (q: Quorate, room: string): Quorate["kv"] => q.kv.namespace(`chat/${room}/`);

/** The owner numbers messages from memory. Each ownership is a new object, so a room that returns is read again. */
const lengthsByOwnership = new WeakMap<OwnedPartition, Map<string, number>>();

/** Stores a message, or returns the one that has its ID. Call it inside `run()`, which admits one call at a time. */
export async function append(
  q: Quorate,
  owned: OwnedPartition,
  room: string,
  draft: Draft & { readonly owner: string },
): Promise<Message> {
  const keys = keysOf(q, room);
  const lock = owned.hold;
  const lengths = lengthsByOwnership.getOrInsert(owned, new Map());
  // Unlike a plain read, one under the lock cannot miss an earlier write whose outcome was unknown.
  const length = lengths.get(room) ?? Number((await keys.transaction((tx) => tx.get("length"), { lock }))?.value ?? 0);
  // If the write fails, it may still have been applied, so the next call must read the length.
  lengths.delete(room);

  const message: Message = { ...draft, number: length + 1 };
  const [id, value] = [`id/${draft.id}`, JSON.stringify(message)];
  const position = `log/${String(message.number).padStart(12, "0")}`;
  const writes = [put(position, value), put(id, value), put("length", `${message.number}`)];
  const { succeeded, results } = await keys
    .if({ key: id, exists: false })
    .then(...writes)
    .else(get(id))
    .commit({ lock });
  lengths.set(room, succeeded ? message.number : length);
  const [earlier] = results;
  return earlier?.did === "get" && earlier.entry !== null ? (JSON.parse(earlier.entry.value) as Message) : message;
}

/** Returns the room's latest messages, the oldest first. */
export async function history(q: Quorate, room: string, limit: number): Promise<Message[]> {
  const entries = keysOf(q, room).range({ prefix: "log/" }, { reverse: true, limit });
  return (await Array.fromAsync(entries, ({ value }) => JSON.parse(value) as Message)).reverse();
}
