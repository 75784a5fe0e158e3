/**
 * Records a type's `whenEnded` for its client. An application starts no worker of `<type>/tx.send` or `<type>/tx.submit`
 * itself, so those workers take the option from here.
 */

import { logOf } from "../../../shared/arguments/warning.ts";
import { isSubmittingType, recipientTypeOf } from "../format/task/sending-task.ts";
import type { WhenEnded } from "../store/options/when-ended.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { checkFollowers } from "./services/followers.ts";

export function declareFollowers(typeContext: TaskTypeContext, whenEnded: WhenEnded): void {
  const { type, store, state, stateOf } = typeContext;
  const recipient = recipientTypeOf(type);
  if (recipient !== undefined) {
    checkFollowers(typeContext, whenEnded);
    const handler = stateOf(recipient).internalHandlers[isSubmittingType(type) ? "submitting" : "sending"];
    if (handler !== undefined && state.whenEnded === undefined) {
      const subject = `task ${JSON.stringify(type)}: its whenEnded was declared after a worker of ${JSON.stringify(recipient)} had started`;
      const message = `${subject}, which therefore submits no followers for it; declare the option before start()`;
      logOf(store.clock).warnOnce(message, "QUORATE_WHEN_ENDED", subject, { taskType: type });
    }
  }
  state.whenEnded = whenEnded;
}
