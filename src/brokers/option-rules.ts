/** The options of queues and topics on a broker. An option that a broker cannot honour is rejected. */
import { MISPLACED, type Spec, STRICT } from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";
import { delay } from "../shared/arguments/times.ts";
import type {
  MessageConsumerOptions,
  MessageProcessorOptions,
  MessageQueueOptions,
  MessageSendOptions,
  MessageTopicOptions,
} from "../work/api/interfaces.ts";
import type { PublishOptions, TopicGroupOptions } from "../work/api/topic-types.ts";
import { messageHeaders, prefetchCount } from "../work/checks/option-rules.ts";
import { PROCESSING } from "../work/queue/processor.ts";
import { PUBLISH } from "../work/topics/publisher.ts";
import { GROUP } from "../work/topics/topic-group.ts";

export { position as topicPosition } from "../work/topics/topic-group.ts";

const NO_DEDUPLICATION = "this broker does not deduplicate; make the handler idempotent, or use the built-in queue";
const BUILT_IN_ONLY = "it applies only to the built-in store; leave it out";

export const BROKER_QUEUE: Spec<MessageQueueOptions & { codec: unknown }> = {
  codec: is.codec,
  maxLength: is.countLimit,
  attempts: is.countLimit,
  [STRICT]: true,
  [MISPLACED]: { dedupe: NO_DEDUPLICATION, partitions: BUILT_IN_ONLY, lanes: BUILT_IN_ONLY },
};

export const BROKER_SEND: Spec<MessageSendOptions> = {
  ...is.CALL,
  delayMs: delay,
  headers: messageHeaders,
  [STRICT]: true,
  [MISPLACED]: {
    key: "this broker does not order messages by key; use a topic or the built-in queue",
    id: NO_DEDUPLICATION,
    priority: "this backend has no priorities; use one queue per priority, or the built-in queue",
    affinity: BUILT_IN_ONLY,
    debounce: BUILT_IN_ONLY,
  },
};

export const BROKER_TOPIC: Spec<MessageTopicOptions & { codec: unknown }> = {
  codec: is.codec,
  partitions: is.integer(1, 10_000),
  retainMs: is.positiveLimit,
  [STRICT]: true,
  [MISPLACED]: {
    retainundone: "this broker applies retention whether or not a message was processed; raise retainMs instead",
    trim: BUILT_IN_ONLY,
  },
};

export const BROKER_PUBLISH: Spec<PublishOptions> = { ...PUBLISH, [STRICT]: true };

export const BROKER_GROUP: Spec<TopicGroupOptions> = { ...GROUP, [STRICT]: true };

export const BROKER_CONSUMER: Spec<MessageConsumerOptions> = {
  prefetch: prefetchCount,
  [STRICT]: true,
  [MISPLACED]: { visibility: BUILT_IN_ONLY, poll: BUILT_IN_ONLY },
};

export const BROKER_PROCESS: Spec<MessageProcessorOptions> = {
  ...BROKER_CONSUMER,
  ...PROCESSING,
  [MISPLACED]: { ...BROKER_CONSUMER[MISPLACED], ...PROCESSING[MISPLACED] },
};
