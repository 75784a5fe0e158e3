/** How a client's warnings word their remedies. As in `logOf`, its clock identifies the client. */
import type { Clock } from "../../../../environment.ts";
import { AS_CODE, type Wording } from "../../format/advice.ts";

const wordings = new WeakMap<Clock, Wording>();

export function setWording(clock: Clock, say: Wording): void {
  wordings.set(clock, say);
}

export function wordingOf(clock: Clock): Wording {
  return wordings.get(clock) ?? AS_CODE;
}
