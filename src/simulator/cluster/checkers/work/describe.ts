/** Formats sends, deliveries and task runs for violation messages. */
import type { DeliveryRecord, Send, TaskRun } from "../../work/history.ts";

export function sendText({ queue, number, program, key, id, outcome }: Send): string {
  const names = [key === null ? "" : ` of the key ${key}`, id === null ? "" : ` with the id ${id}`].join("");
  return `message ${number}${names}, sent to ${queue} by ${program} (${outcome}),`;
}

export function deliveryText({ queue, number, program, attempt, fence, at, index }: DeliveryRecord): string {
  return `delivery ${index} (message ${number} of ${queue} to ${program}, attempt ${attempt}, fence ${fence}, ${at.at.toFixed(3)} ms)`;
}

export function runText({ type, id, index, program, attempt, fence, began }: TaskRun): string {
  return `run ${index} (task ${id} of ${type} at ${program}, attempt ${attempt}, fence ${fence}, ${began.at.toFixed(3)} ms)`;
}
