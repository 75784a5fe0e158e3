/** Writes the failed deliveries of `../../format/failed-delivery.ts` before a task's end, so that a crash loses none. */
import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { failedDeliveryOps } from "../../format/failed-delivery.ts";
import type { UnreceivedMessage } from "../../format/steps/step-archive.ts";
import type { Job } from "../../format/task/record.ts";
import { sendingTypeOf } from "../../format/task/sending-task.ts";
import { followerOf } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

const CONCURRENT_WRITES = 16;
const NO_WRITE = { compare: [], success: [], failure: [] };

export async function failDeliveries(
  typeContext: TaskTypeContext,
  delivery: Delivery<Job>,
  messages: readonly UnreceivedMessage[],
): Promise<void> {
  const { clock } = typeContext.store;
  const sending = typeContext.otherType(sendingTypeOf(typeContext.type));
  const { keys, resultLeases } = sending;
  const follower = followerOf(sending, { id: "" }, "failed");
  const recipient = { ...delivery.value, messageId: delivery.messageId };
  using ctx = new OperationContext(clock, { signal: delivery.signal });
  try {
    for (const batch of batchesOf(messages, CONCURRENT_WRITES)) {
      const lease = await resultLeases.lease("failed", ctx);
      const write = async (message: UnreceivedMessage): Promise<void> => {
        for (const op of failedDeliveryOps(keys, recipient, message, lease, clock.wallClock(), follower))
          await delivery.write([op]);
      };
      await Promise.all(batch.map(write));
    }
    if (follower !== undefined) await delivery.claim.write({ request: NO_WRITE, wakeKeys: [keys.endingMarker] });
  } catch (error) {
    // The caller tries again.
    if (hasCode(error, "LEASE_NOT_FOUND")) resultLeases.retire();
    throw error;
  }
}
