import { encodeBody, encodeHeaders } from "../../brokers/encoding.ts";
import { type BodyCheck, bodyCheckFor } from "../../brokers/encrypted-names.ts";
import { BROKER_GROUP, BROKER_PUBLISH } from "../../brokers/option-rules.ts";
import { bytes, type Codec, plain, text } from "../../client/kv/codec.ts";
import { describeNamed, identifier } from "../../client/kv/names.ts";
import type { Destination } from "../../client/telemetry/attributes.ts";
import { needsSendSpan, traceSend } from "../../client/telemetry/tracing.ts";
import {
  checkOptions,
  invalidArgument,
  MISPLACED,
  type Rule,
  type Spec,
  STRICT,
} from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { MessageCapabilities } from "../../work/api/interfaces.ts";
import type { Published, PublishOptions, TopicGroupOptions } from "../../work/api/topic-types.ts";
import { rawCodecOf } from "../../work/encryption/message-encryption.ts";
import { KAFKA_CAPABILITIES } from "./capabilities.ts";
import type { ClientContext } from "./context.ts";
import { Group } from "./group.ts";
import { groupId } from "./layout.ts";
import type { Producer } from "./producer.ts";
import { type Header, type KafkaRecord, NO_HEADERS } from "./records.ts";
import { groupTopics, type TopicSpec } from "./topic-spec.ts";
import type { KafkaGroup, KafkaPublishOptions, KafkaTopic } from "./types.ts";

const messageKey: Rule = is.objectOr(is.textOrBytes, identifier);

const PUBLISH: Spec<KafkaPublishOptions> = {
  ...BROKER_PUBLISH,
  key: messageKey,
  [MISPLACED]: {
    ...BROKER_PUBLISH[MISPLACED],
    compression: "set compression in topic() or connect()",
    tombstone: "call topic.tombstone(key)",
  },
};

const TOMBSTONE: Spec<Omit<PublishOptions, "key">> = { ...is.CALL, headers: PUBLISH.headers, [STRICT]: true };

export class Topic<In, Out> implements KafkaTopic<In, Out> {
  readonly name: string;
  readonly capabilities: MessageCapabilities = KAFKA_CAPABILITIES;
  readonly #destination: Destination;
  readonly #client: ClientContext;
  readonly #spec: TopicSpec;
  readonly #checked: BodyCheck;
  readonly #codec: Codec<In, Out>;
  readonly #producer: Producer;

  constructor(client: ClientContext, name: string, spec: TopicSpec, codec: Codec<In, Out>) {
    this.name = name;
    this.#destination = { system: "kafka", kind: "topic", name: spec.name };
    this.#client = client;
    this.#spec = spec;
    this.#checked = bodyCheckFor(client.cluster, describeNamed("topic", name), codec);
    this.#codec = codec;
    this.#producer = client.producer(spec);
  }

  async publish(value: In, options?: KafkaPublishOptions): Promise<Published> {
    options = checkOptions("topic.publish", options, PUBLISH);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.publish(value, traced));
    }
    const record = this.#encoder(options, "topic.publish")(value);
    if (options.signal === undefined && options.timeoutMs === undefined) return await this.#producer.send(record);
    const [published] = await this.#producer.sendAll([record], options);
    return published as Published;
  }

  async publishAll(values: readonly In[], given?: KafkaPublishOptions): Promise<readonly Published[]> {
    is.arrayOf(is.anything)(values, "topic.publishAll", "values");
    const options = checkOptions("topic.publishAll", given, PUBLISH);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.publishAll(values, traced));
    }
    const records = values.map(this.#encoder(options, "topic.publishAll"));
    return await this.#producer.sendAll(records, options);
  }

  async tombstone(key: string | Uint8Array, given?: Omit<PublishOptions, "key">): Promise<Published> {
    messageKey(key, "topic.tombstone", "key");
    const options = checkOptions("topic.tombstone", given, TOMBSTONE);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.tombstone(key, traced));
    }
    const record = { key: keyOf(key), value: null, headers: headersOf(options), timestamp: Date.now() };
    const [published] = await this.#producer.sendAll([record], options);
    return published as Published;
  }

  group(name: string, options?: TopicGroupOptions): KafkaGroup<Out> {
    identifier(name, "topic.group", "name");
    const { from = "earliest", attempts = 5 } = checkOptions("topic.group", options, BROKER_GROUP);
    const id = groupId(name);
    const context = {
      ...this.#client,
      ...groupTopics(this.#spec, id),
      groupId: id,
      codec: this.#codec,
      attempts,
      description: `${describeNamed("group", name)} of ${describeNamed("topic", this.name)}`,
    };
    return new Group(name, context, from);
  }

  raw(): KafkaTopic<Uint8Array> {
    return new Topic(this.#client, this.name, this.#spec, rawCodecOf(this.#codec, describeNamed("topic", this.name)));
  }

  #encoder(options: KafkaPublishOptions, call: string): (value: In) => KafkaRecord {
    const key = keyOf(options.key);
    const headers = headersOf(options);
    const timestamp = Date.now();
    return (value) => {
      if (value === null && [plain, text, bytes].some((codec) => codec.encode === this.#codec.encode)) {
        throw invalidArgument(`${call}: the value is null: give a value, or call topic.tombstone(key) to delete a key`);
      }
      // The producer checks the size, once it has read the topic's limit.
      return { key, value: this.#checked(encodeBody(this.#codec, value, call, Infinity)), headers, timestamp };
    };
  }
}

/** Bytes are copied, because the caller may reuse its buffer before the record is written. */
function keyOf(key: KafkaPublishOptions["key"]): Buffer | null {
  return key === undefined || key === null ? null : Buffer.from(key);
}

function headersOf({ headers }: Pick<PublishOptions, "headers">): readonly Header[] {
  if (headers === undefined) return NO_HEADERS;
  return Object.entries(encodeHeaders(headers)).map(([name, value]) => [name, Buffer.from(value)]);
}
