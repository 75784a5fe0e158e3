/** Constructors for the effects of the two-phase commit state machines. */
import type { Effect, Epoch, Outcome, ProcessId } from "./machine.ts";

/** A forced log write. All later effects wait until the record is durable. */
export function forcedWrite<Record>(record: Record): Effect<never, Record> {
  return { type: "write", record, forced: true };
}

/** An unforced log write. The record may be lost in a crash, so use it only for information that can be recovered. */
export function unforcedWrite<Record>(record: Record): Effect<never, Record> {
  return { type: "write", record, forced: false };
}

export function send<Message>(to: ProcessId, message: Message): Effect<Message, never> {
  return { type: "send", to, message };
}

/** Sends the same message to every process in `to`. */
export function sendAll<Message>(to: readonly ProcessId[], message: Message): Effect<Message, never>[] {
  return to.map((recipient) => send(recipient, message));
}

export function outcomeEffect(epoch: Epoch, outcome: Outcome): Effect<never, never> {
  return { type: "outcome", epoch, outcome };
}
