/**
 * Detects a subscription on a node that is cut off from its cluster. Such a node keeps the channel open and delivers
 * nothing, so only another node can show that the queue is not empty.
 */
import type { Replies } from "amqplib";
import { nodeClock } from "../../shared/node/clock.ts";
import type { Broker } from "./broker.ts";
import type { Connection } from "./connection.ts";
import { ACCESS_REFUSED, replyCode } from "./errors.ts";
import type { Subscription } from "./subscription.ts";

const CHECK_MS = 5_000;
/** The nodes are asked at different times, so a single disagreement shows nothing. */
const DISAGREEMENTS = 2;

/** Ends the subscription and leaves its node if it is starved. It then holds no message, so no handler is aborted. */
export function watchForStarvation(broker: Broker, own: Connection, subscription: Subscription, queue: string): void {
  const countOn = (connection: Connection): Promise<Replies.AssertQueue> =>
    connection.request((channel) => channel.checkQueue(queue));
  let mark = subscription.idleMark;
  let disagreements = 0;
  const isIdle = (): boolean => mark !== null && mark === subscription.idleMark;

  async function nodesDisagree(): Promise<boolean> {
    const theirs = await countOn(await broker.connectionAvoiding(own.address));
    if (theirs.messageCount === 0) return false;
    const ours = await countOn(own).catch(() => null);
    // If the nodes agree, the messages are for another consumer, such as a single active one.
    return ours === null || ours.messageCount === 0 || ours.consumerCount !== theirs.consumerCount;
  }

  async function check(): Promise<void> {
    if (!subscription.isOpen) return;
    try {
      disagreements = isIdle() && (await nodesDisagree()) && isIdle() ? disagreements + 1 : 0;
    } catch (error) {
      // The broker would log every further refusal.
      if (replyCode(error) === ACCESS_REFUSED) return;
      disagreements = 0;
    }
    mark = subscription.idleMark;
    if (disagreements < DISAGREEMENTS) return void nodeClock.after(CHECK_MS, () => void check());
    own.failover?.leave();
    subscription.failure ??= new Error(`${own.address} does not deliver the messages that another node reports`);
    await subscription.abort();
  }

  if (own.failover !== null) nodeClock.after(CHECK_MS, () => void check());
}
