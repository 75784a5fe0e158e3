/** The caller's side of a request: sends a message, and waits for its outcome (`./format/steps/request-format.ts`). */

import { reasonOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext, tryOnceIfZeroTimeout } from "../../client/context/operation-context.ts";
import { identifier } from "../../client/kv/names.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { checkOptions, invalidArgument, type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { OutputReader, type RequestOutcome } from "./admin/listing/output-reader.ts";
import {
  type FindTask,
  type GivenMessage,
  type StoredMessage,
  sendMessage,
  startOptions,
  type TaskMessageOptions,
} from "./admin/messages/mailbox.ts";
import { valueOf } from "./format/steps/step-format.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

const CALL = "task.request";
const REQUEST: Spec<TaskMessageOptions> = { ...is.CALL, id: identifier, start: startOptions, [STRICT]: true };

export async function sendRequest(
  typeContext: TaskTypeContext,
  taskId: string,
  { name, value, options }: GivenMessage,
  findTask: FindTask,
): Promise<unknown> {
  const { store } = typeContext;
  const checked = checkOptions(CALL, options, REQUEST);
  const { id = store.random.uint64().toString(36), start: _, ...call } = checked;
  using ctx = new OperationContext(store.clock, tryOnceIfZeroTimeout(call));
  using reader = new OutputReader(typeContext, taskId, ctx);
  const describe = (): string => `the request ${JSON.stringify(name)} with ID ${JSON.stringify(id)} to task ${taskId}`;
  const unknown = (cause: unknown): QuorateError => {
    const message = `${describe()} has no known outcome, and may still be handled (${reasonOf(cause)}); repeat it with this id to get its reply`;
    return Object.assign(new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, message, { cause }), {
      requestId: id,
    });
  };
  let sent: StoredMessage | undefined;
  const onStored = (stored: StoredMessage): void => void (sent = stored);
  try {
    await sendMessage(typeContext, taskId, { name, value, options: { ...checked, id }, onStored }, findTask, CALL);
  } catch (error) {
    if (hasCode(error, "TASK_FINISHED")) await reader.throwIfUnsuccessful();
    throw hasCode(error, "OUTCOME_UNKNOWN") ? unknown((error as QuorateError).cause ?? error) : error;
  }
  const outcome = await reader.request(name, id, sent).catch((error: unknown) => {
    // `TIMEOUT`, `ABORTED` and the store's errors would mean that the call had no effect.
    throw hasCode(error, "TASK_FAILED", "TASK_CANCELLED", "TASK_UNKNOWN", "MALFORMED") ? error : unknown(error);
  });
  if ("name" in outcome && outcome.name !== name) {
    throw invalidArgument(
      `${CALL}: ${describe()} repeats the ID of a request ${JSON.stringify(outcome.name)}; give each request its own id`,
    );
  }
  return await replyOf(typeContext, outcome, describe());
}

async function replyOf({ codec }: TaskTypeContext, outcome: RequestOutcome, request: string): Promise<unknown> {
  const finished = (problem: string): QuorateError =>
    new QuorateError("TASK_FINISHED", GrpcStatus.failedPrecondition, `${request} ${problem}`);
  const unanswered = (problem: string): QuorateError =>
    new QuorateError("REQUEST_UNANSWERED", GrpcStatus.failedPrecondition, `${request} ${problem}`);
  switch (outcome.state) {
    case "replied":
      return await codec.read(valueOf(outcome), `the reply to ${request}`);
    case "refused": {
      const reason = String(await codec.read(valueOf(outcome), `the refusal of ${request}`));
      const message = `${request} was refused: ${reason}`;
      const error = new QuorateError("REQUEST_REFUSED", GrpcStatus.failedPrecondition, message, { cause: reason });
      // The replay of a calling workflow gets a copy, which keeps this property but turns the cause into an error.
      throw Object.assign(error, { reason });
    }
    case "received":
      throw finished("was received, but the handler returned without calling reply() or refuse()");
    case "taskDone":
      throw finished("has no reply, because the task is done; send it to another task");
    case "unanswered":
      throw unanswered(
        "was received, but continueWith() or retry({ from }) came before its reply, or rewind() discarded it; the handler must call reply() or refuse() first",
      );
    case "message":
      throw unanswered(
        "can get no reply: the handler took it with receive(), or the ID was sent under another name, or rewind() discarded it; use receiveRequest(), and give each request its own id",
      );
    case "dropped": {
      const message = `${request} was received, but continueWith() has since dropped its reply; read the task's current state instead of sending it again`;
      throw new QuorateError("COMPACTED", GrpcStatus.outOfRange, message);
    }
  }
}
