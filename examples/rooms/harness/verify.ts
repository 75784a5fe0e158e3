/** The final check, which compares a room's log with what its users were told. */
import { check, checkEqual } from "../../methods/support/check.ts";
import type { Message } from "../app/model.ts";

export interface Receipt {
  readonly room: string;
  readonly message: Message;
  readonly sentAt: number;
  readonly acknowledgedAt: number;
}

export function verifyRoom(room: string, log: readonly Message[], receipts: readonly Receipt[]): void {
  for (const [at, { number }] of log.entries())
    checkEqual(`the number of message ${at + 1} in ${room}`, number, at + 1);
  checkEqual(`different IDs in ${room}`, new Set(log.map(({ id }) => id)).size, log.length);

  let lastSentAt = Number.NEGATIVE_INFINITY;
  for (const { message, sentAt, acknowledgedAt } of receipts.toSorted((a, b) => a.message.number - b.message.number)) {
    checkEqual(`message ${message.number} in ${room}`, log[message.number - 1], message);
    check(acknowledgedAt > lastSentAt, `${message.id} in ${room} follows a message that was sent after its response`);
    lastSentAt = Math.max(lastSentAt, sentAt);
  }
}
