/** Creates the record of a handler's call, and tracks which receives overtake each other. */

import type { TaskCodec } from "../../store/task-codec.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import type { Actions, Call } from "../run-parts.ts";

export function newCall(
  codec: TaskCodec,
  name: string,
  actions: Actions,
  promise: StepPromise<unknown>,
  round: number,
): Call {
  const {
    decode = (value, _, onLostRead) =>
      codec.revive(value, `the result of the step ${JSON.stringify(name)}`, onLostRead),
  } = actions;
  const { present, writesOnMessage, resetsAttempts, checkMessage, parsedOf } = actions;
  return {
    promise,
    decode,
    present,
    writesOnMessage,
    resetsAttempts,
    checkMessage,
    parsedOf,
    round,
    isHanded: false,
    wasHeld: false,
  };
}

export class LastReceives {
  /** The receives of each name that the handler has called together, most recently. */
  readonly #byName = new Map<string, Call[]>();

  /** Returns whether the call has overtaken another, which the handler is still awaiting. */
  add(name: string, call: Call): boolean {
    const earlier = this.#byName.get(name) ?? [];
    if (earlier[0]?.round === call.round) {
      earlier.push(call);
      return false;
    }
    this.#byName.set(name, [call]);
    return earlier.some(({ isHanded, promise }) => !isHanded && promise.isAwaited);
  }
}
