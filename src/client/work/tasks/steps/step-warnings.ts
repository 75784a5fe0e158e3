/** Warns about handlers that work, but probably not as intended. Each warning appears once per task type. */
import { warnOnce } from "../../../../shared/arguments/warning.ts";
import type { Step } from "../state/step-format.ts";

function warn(type: string, code: string, topic: string, problem: string): void {
  warnOnce(`task ${JSON.stringify(type)}: ${problem}`, code, `${topic} in task ${type}`);
}

export function warnOvertakenReceive(type: string, name: string): void {
  const problem = `receive(${JSON.stringify(name)}) was called while an earlier one is still waiting. If that one has lost a race inside an async function, it can still take a message; use timeoutMs, pass task.receive() directly to Promise.race, or give concurrent branches different names`;
  warn(type, "QUORATE_AMBIGUOUS_RECEIVE", "overtaken receive", problem);
}

export function warnNullMessage(type: string, name: string): void {
  const problem = `receive(${JSON.stringify(name)}) got the message null, which it also returns after its timeout; send another value, such as true`;
  warn(type, "QUORATE_AMBIGUOUS_RECEIVE", "null message", problem);
}

export function warnUnawaitedFailure(type: string, subject: string, reason: string): void {
  const problem = `${subject} failed, but its handler returned without awaiting it: ${reason}`;
  warn(type, "QUORATE_STEP_ERROR", "unawaited failure", problem);
}

export function warnUncaughtCopy(type: string, { name }: Step): void {
  const problem = `its handler threw the stored error of the step ${JSON.stringify(name)} before it reached the steps that followed in an earlier run. A stored error loses the application's class, so test its name or code instead of using instanceof`;
  warn(type, "QUORATE_STEP_ERROR", "uncaught copy", problem);
}
