/** Turns a receive into `receiveRequest`. Its reply is a step, which is stored atomically with the request's outcome. */
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { encodeMessageValue } from "../../admin/messages/mailbox.ts";
import { requestOf } from "../../format/steps/request-format.ts";
import { encodeItem, PATHS, type RequestRecord, type Step, type StepWrites } from "../../format/steps/step-format.ts";
import type { Actions, StepCalls } from "../run-parts.ts";
import type { Scheduler } from "../scheduler.ts";
import type { TaskRequest } from "../workflow-context.ts";
import type { StepResults } from "./step-results.ts";

export interface RequestRunner extends Pick<StepCalls, "parts" | "call" | "finish"> {
  readonly scheduler: Pick<Scheduler, "admit">;
  readonly results: Pick<StepResults, "reserve">;
}

export function requestActions(runner: RequestRunner): Pick<Actions, "present" | "writesOnMessage"> {
  return {
    writesOnMessage: ({ name, started }, id) => record(runner, id, { name, started, state: "received", value: "" }),
    present: (value, receive) => (receive.message ? requestFor(runner, receive, receive.message.id, value) : null),
  };
}

function requestFor(runner: RequestRunner, { name, occurrence }: Step, id: string, received: unknown): TaskRequest {
  let isAnswered = false;
  const answer = (method: "reply" | "refuse", given: unknown): Promise<void> => {
    const caller = `request.${method}`;
    let value: ByteString;
    const actions: Actions = {
      caller,
      // That of the receive, so that no order of replies can match one with the step of another request.
      takeOccurrence: () => {
        if (isAnswered) {
          throw invalidArgument(
            `${caller}: the request ${JSON.stringify(name)} with ID ${JSON.stringify(id)} is already answered; call reply() or refuse() once`,
          );
        }
        if (method === "refuse") is.string(given, caller, "reason");
        value = encodeMessageValue(
          runner.parts.typeContext,
          given,
          caller,
          method === "reply" ? "value" : "reason",
          true,
        );
        isAnswered = true;
        return occurrence;
      },
      check: () => undefined,
      start: async (step, call) => {
        runner.results.reserve(step.name, { value });
        const state = method === "reply" ? "replied" : "refused";
        const writes = record(runner, id, { name, started: step.started, state, value });
        // An earlier `publish` also waits once before it is admitted, and must be stored first.
        await Promise.resolve();
        await runner.scheduler.admit(() =>
          runner.finish(step, call, { fields: { state: "done", value }, consumed: [], writes }),
        );
      },
      decode: () => undefined,
    };
    return runner.call("step", name, actions, "reply") as Promise<void>;
  };
  return {
    id,
    value: received,
    reply: (value) => answer("reply", value),
    refuse: (reason) => answer("refuse", reason),
  };
}

/** Returns the writes that refuse a request which the handler has not seen. */
export function refusalOf(
  runner: Pick<StepCalls, "parts">,
  { name, started }: Step,
  id: string,
  reason: string,
): StepWrites {
  const value = encodeMessageValue(runner.parts.typeContext, reason, "task.receiveRequest", "reason");
  return record(runner, id, { name, started, state: "refused", value });
}

/** The first outcome stands, even if `retry({ from })` gives the handler the request again. */
function record({ parts }: Pick<StepCalls, "parts">, id: string, fields: Omit<RequestRecord, "fence">): StepWrites {
  const path = PATHS.messageId(id);
  const { state = "received" } = requestOf(path, parts.log.data.get(path)) ?? {};
  if (state !== "received") return new Map();
  return new Map([[path, encodeItem({ ...fields, fence: Number(parts.delivery.fence) })]]);
}
