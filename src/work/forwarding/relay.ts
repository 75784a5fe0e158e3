import { refuseInReplay } from "../../client/context/replay-guard.ts";
import { checkOptions, invalidArgument, type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { prefetchCount } from "../checks/option-rules.ts";
import type { Queue } from "../queue/queue.ts";
import type { Topic } from "../topics/topic.ts";
import type { TopicGroup } from "../topics/topic-group.ts";
import { Forwarder, type Relay, type RelayOptions } from "./run.ts";
import type { RelayPublisher, RelayTarget } from "./target.ts";

export type { Relay, RelayOptions, RelayPublisher, RelayTarget };

const RELAY: Spec<RelayOptions> = {
  untilEmpty: is.boolean,
  prefetch: prefetchCount,
  signal: is.CALL.signal,
  onRetry: is.callback,
  [STRICT]: true,
};

/**
 * Moves messages at least once from a built-in queue, topic or consumer group to a queue or topic of any backend. Bodies
 * are copied as bytes, with their headers, and in order per key. A topic is read from its start by the consumer group
 * `relay/<target backend>/<target name>`; pass a group to move only what that group has not processed.
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * await relay(q.queue("mail"), rabbit.queue("mail"), { untilEmpty: true }).ended;
 * ```
 */
export function relay<In, Out>(
  from: Queue<In, Out> | Topic<In, Out> | TopicGroup<Out>,
  to: RelayTarget | RelayPublisher,
  options?: RelayOptions,
): Relay {
  is.objectWith("a built-in queue, topic or consumer group, such as q.queue(name)", "forwardingSource")(
    from,
    "relay",
    "from",
  );
  is.objectWith("a queue or topic, such as broker.queue(name)", "raw", "capabilities")(to, "relay", "to");
  options = checkOptions("relay", options, RELAY);
  refuseInReplay(`the relay to ${JSON.stringify(to.name)}`);
  const group = `relay/${to.capabilities.backend}/${to.name}`;
  const source = from.forwardingSource(group);
  const builtInTarget = (to as Partial<Topic<never, unknown>>).forwardingSource?.("relay");
  if (builtInTarget?.store === source.store && builtInTarget.prefix === source.prefix) {
    throw invalidArgument(`relay: ${JSON.stringify(to.name)} is both the source and the target: give another target`);
  }
  return new Forwarder(source, to, options);
}
