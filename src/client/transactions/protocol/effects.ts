/** Short ways to say an effect. */
import type { Effect, Epoch, Outcome, ProcessId } from "./machine.ts";

/** Everything behind it waits until the record is durable. */
export function forcedWrite<Record>(record: Record): Effect<never, Record> {
  return { type: "write", record, forced: true };
}

/** The record may be lost in a crash: what it says can be found out again. */
export function unforcedWrite<Record>(record: Record): Effect<never, Record> {
  return { type: "write", record, forced: false };
}

export function send<Message>(to: ProcessId, message: Message): Effect<Message, never> {
  return { type: "send", to, message };
}

/** The same to each of them. */
export function sendAll<Message>(to: readonly ProcessId[], message: Message): Effect<Message, never>[] {
  return to.map((recipient) => send(recipient, message));
}

export function outcomeEffect(epoch: Epoch, outcome: Outcome): Effect<never, never> {
  return { type: "outcome", epoch, outcome };
}
