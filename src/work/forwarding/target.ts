/** Maps a relayed message to what its target supports. */

import type { CallOptions } from "../../client/connection/store.ts";
import type { Clock } from "../../environment.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { MessageCapabilities, MessageQueue, MessageTopic } from "../api/interfaces.ts";
import type { ForwardedMessage } from "../queue/forwarding-source.ts";
import { DEFAULT_PRIORITY } from "../queue/store/send-options.ts";

/** A queue or topic of any backend. Its codec is not used. */
export type RelayTarget = MessageQueue<never, unknown> | MessageTopic<never, unknown>;

/** A target that can only be published to, such as a RabbitMQ exchange. Its codec is not used. */
export interface RelayPublisher {
  readonly name: string;
  readonly capabilities: MessageCapabilities;
  raw(): { publish(value: Uint8Array, options?: CallOptions): Promise<unknown> };
}

export type Send = (message: ForwardedMessage, call: CallOptions) => Promise<unknown>;

export function createSender(target: RelayTarget | RelayPublisher, clock: Clock): Send {
  const raw = target.raw();
  const { keyOrder, priorities } = target.capabilities;
  return ({ value, headers: original, key, id = null, priority = DEFAULT_PRIORITY, dueAt }, call) => {
    const hasPriority = priority !== DEFAULT_PRIORITY;
    const headers = {
      ...(key !== null && !keyOrder && { "relay-key": key }),
      ...(hasPriority && !priorities && { "relay-priority": String(priority) }),
      // Pass the ID as a header, not as `id`: a backlog can hold distinct messages with one ID, and the target would
      // drop all but the first.
      ...(id !== null && { "relay-id": id }),
      ...original,
    };
    const options = {
      ...call,
      headers,
      ...(key !== null && keyOrder && { key }),
      ...(hasPriority && priorities && { priority }),
      ...(dueAt !== undefined && { delayMs: Math.max(0, Math.ceil(dueAt - clock.wallClock())) }),
    };
    return outsideTrace(() => ("send" in raw ? raw.send(value, options) : raw.publish(value, options)));
  };
}
