import { hasCode } from "../../../client/context/operation-context.ts";
import { addToLossReport } from "../../../client/session/loss-report.ts";
import type { QuorateError } from "../../../errors.ts";
import type { DeliveryParts } from "../store/delivery-parts.ts";

/** Names a running task or message in the report of its session's loss, if that is why its claim has ended. */
export function reportIfInterrupted({ claim, count, source, message }: DeliveryParts, reason: QuorateError): void {
  if (!count.hasStarted || !hasCode(reason, "SESSION_LOST")) return;
  const { taskId, attempt } = count;
  const name = `${source} (ID ${JSON.stringify(taskId ?? message.messageId)}, attempt ${attempt})`;
  addToLossReport(claim.session, taskId === undefined ? "messages" : "tasks", name);
}
