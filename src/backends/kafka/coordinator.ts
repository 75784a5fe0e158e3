/**
 * Sends requests to a consumer group's coordinator, in Kafka's classic group protocol. Failed requests are not retried,
 * except that `join` starts over after a rebalance or when it needs a member ID.
 */
import type { API, joinGroupV5, syncGroupV3 } from "@platformatic/kafka/apis";
import { hasCode } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { describeTopic, isSameTopic, type TopicInfo } from "./admin.ts";
import type { Cluster } from "./cluster.ts";
import type { Broker, Connections } from "./connections.ts";
import { failedPrecondition, isKafkaError, isRebalance } from "./errors.ts";

export interface Position {
  readonly topic: TopicInfo;
  readonly partition: number;
  readonly offset: number;
}

export interface Committed {
  /** The offset of each partition that has one. */
  readonly offsets: ReadonlyMap<number, number>;
  /** Whether Quorate has committed any offset. Releases that store no metadata count as other clients. */
  readonly isOurs: boolean;
  /** Whether an offset was omitted because it belongs to a deleted topic of the same name. */
  readonly hasStale: boolean;
}

export interface Joined {
  readonly generation: number;
  readonly partitions: readonly number[];
  /** Whether the group leader granted this member's request for all partitions. */
  readonly exclusive: boolean;
  /** The earliest time at which the session timeout can have started. */
  readonly at: number;
}

/** The generation of a commit from outside the group. Kafka accepts it only while the group is empty. */
export const NOT_A_MEMBER = -1;
/** User data in a subscription: requests all partitions of its topic. */
const EXCLUSIVE = Buffer.from("quorate-exclusive");
/**
 * User data in an assignment: grants a member's request for all partitions. It differs from `EXCLUSIVE`, because a
 * librdkafka leader echoes the subscription's data.
 */
const GRANTED = Buffer.from("quorate-granted");
/**
 * The metadata of a committed offset: the topic's ID and the cluster's. Kafka accepts a commit by topic name, so a late
 * one can land on a new topic of that name.
 */
const OFFSET_METADATA = /^quorate (\S+) (.*)$/;
const NO_DATA = Buffer.alloc(0);
const LEAVE_TIMEOUT_MS = 2_000;

export class Coordinator implements Disposable {
  readonly #cluster: Cluster;
  readonly #group: string;
  readonly #ttlMs: number;
  readonly #connections: Connections;
  #broker: Broker | null = null;
  #wasListed = false;
  #memberId = "";

  constructor(cluster: Cluster, group: string, ttlMs: number) {
    this.#cluster = cluster;
    this.#group = group;
    this.#ttlMs = Math.ceil(ttlMs);
    this.#connections = cluster.connections(ttlMs);
  }

  /** Joins and waits for the rebalance to complete. */
  async join(topic: string, exclusive = false): Promise<Joined> {
    const { peer } = this.#cluster;
    const userData = exclusive ? EXCLUSIVE : NO_DATA;
    const metadata = peer.encodeConsumerProtocolSubscription({ version: 0, topics: [topic], userData });
    const protocols = [{ name: "range", metadata }];
    const [group, ttlMs] = [this.#group, this.#ttlMs];
    for (;;) {
      try {
        const joined = await this.#send(
          peer.joinGroupV5.api,
          group,
          ttlMs,
          ttlMs,
          this.#memberId,
          null,
          "consumer",
          protocols,
        );
        const { memberId, generationId: generation } = joined;
        this.#memberId = memberId || this.#memberId;
        this.#check(joined.errorCode, "join");
        const plan = await this.#assign(joined.members);
        const at = nodeClock.now();
        const synced = await this.#send(peer.syncGroupV3.api, group, generation, memberId, null, null, null, plan);
        this.#check(synced.errorCode, "join");
        const own = peer.decodeConsumerProtocolAssignment(synced.assignment);
        const partitions = own.assignedPartitions.find((one) => one.topic === topic)?.partitions ?? [];
        return { generation, partitions, exclusive: GRANTED.equals(own.userData), at };
      } catch (error) {
        if (!isRebalance(error) && !isKafkaError(error, "MEMBER_ID_REQUIRED")) throw error;
      }
    }
  }

  async heartbeat(generation: number): Promise<void> {
    const { api } = this.#cluster.peer.heartbeatV3;
    // A second attempt on a new connection keeps the session if this connection has died silently.
    const { errorCode } = await this.#ask((broker) =>
      this.#connections.overlap(broker, (versions) => versions.choose(api), [
        this.#group,
        generation,
        this.#memberId,
        null,
      ]),
    );
    this.#check(errorCode, "stay in");
  }

  /** Leaves the group and ignores failures, because the session timeout removes a member that could not leave. */
  async leave(): Promise<void> {
    if (this.#memberId === "" || this.#broker === null) return;
    // Use the shared connection, because a pending join would block this member's own connection.
    const { control, peer } = this.#cluster;
    using ctx = this.#cluster.context("leaving the group", { timeoutMs: LEAVE_TIMEOUT_MS });
    const left = control.send(this.#broker, peer.leaveGroupV3.api, this.#group, [{ memberId: this.#memberId }]);
    this[Symbol.dispose]();
    await ctx.race(left).catch(() => undefined);
  }

  async committed(topic: TopicInfo, partitions: readonly number[] = indexes(topic.partitions)): Promise<Committed> {
    const request = { groupId: this.#group, topics: [{ name: topic.name, partitionIndexes: [...partitions] }] };
    const response = await this.#send(this.#cluster.peer.offsetFetchV5.api, [request], false);
    this.#check(response.errorCode, "read the offsets of");
    const offsets = new Map<number, number>();
    let [isOurs, hasStale] = [false, false];
    for (const { errorCode, partitionIndex, committedOffset, metadata } of response.topics[0]?.partitions ?? []) {
      this.#check(errorCode, "read the offsets of");
      if (committedOffset < 0) continue;
      const [, id, clusterId] = OFFSET_METADATA.exec(metadata ?? "") ?? [];
      isOurs ||= id !== undefined;
      // Mirroring copies offsets with their metadata to another cluster, where the topic has another ID.
      if (id !== undefined && clusterId === topic.clusterId && !isSameTopic(topic, id)) hasStale = true;
      else offsets.set(partitionIndex, Number(committedOffset));
    }
    return { offsets, isOurs, hasStale };
  }

  async commit(generation: number, positions: readonly Position[]): Promise<void> {
    if (positions.length === 0) return;
    const request = [...Map.groupBy(positions, ({ topic }) => topic.name)].map(([name, ofTopic]) => ({
      name,
      partitions: ofTopic.map(({ topic, partition, offset }) => ({
        partitionIndex: partition,
        committedOffset: BigInt(offset),
        committedLeaderEpoch: -1,
        committedMetadata: `quorate ${topic.id} ${topic.clusterId}`,
      })),
    }));
    const { api } = this.#cluster.peer.offsetCommitV7;
    const { topics } = await this.#send(api, this.#group, generation, this.#memberId, null, request);
    for (const { errorCode } of topics.flatMap(({ partitions }) => partitions)) this.#check(errorCode, "commit for");
  }

  async deleteOffsets(name: string, count: number): Promise<void> {
    const partitions = indexes(count).map((partitionIndex) => ({ partitionIndex }));
    const response = await this.#send(this.#cluster.peer.offsetDeleteV0.api, this.#group, [{ name, partitions }]);
    try {
      for (const { errorCode } of [response, ...(response.topics[0]?.partitions ?? [])]) this.#check(errorCode, "drop");
    } catch (error) {
      if (isKafkaError(error, "GROUP_ID_NOT_FOUND")) return;
      if (!isKafkaError(error, "GROUP_SUBSCRIBED_TO_TOPIC", "NON_EMPTY_GROUP")) throw error;
      throw failedPrecondition(
        `cannot drop the group ${this.#group} while it has members: stop them, and retry after the rebalance`,
      );
    }
  }

  [Symbol.dispose](): void {
    this.#connections[Symbol.dispose]();
  }

  /**
   * Implements Kafka's range assignor. Only the group leader receives the member list, and members may subscribe to
   * different topics.
   */
  async #assign(
    members: readonly joinGroupV5.JoinGroupResponseMember[],
  ): Promise<syncGroupV3.SyncGroupRequestAssignment[]> {
    const { peer } = this.#cluster;
    const plans = members
      .toSorted((a, b) => (a.memberId < b.memberId ? -1 : 1))
      .map(({ memberId, metadata }) => {
        const { topics, userData } = peer.decodeConsumerProtocolSubscription(metadata);
        const assignedPartitions: { topic: string; partitions: number[] }[] = [];
        return { memberId, topics, exclusive: EXCLUSIVE.equals(userData), assignedPartitions };
      });
    for (const topic of new Set(plans.flatMap(({ topics }) => topics))) {
      const subscribers = plans.filter(({ topics }) => topics.includes(topic));
      const exclusive = subscribers.find((plan) => plan.exclusive);
      const owners = exclusive === undefined ? subscribers : [exclusive];
      const free = indexes((await describeTopic(this.#cluster, topic))?.partitions ?? 0);
      owners.forEach(({ assignedPartitions }, at) => {
        assignedPartitions.push({ topic, partitions: free.splice(0, Math.ceil(free.length / (owners.length - at))) });
      });
    }
    return plans.map(({ memberId, exclusive, assignedPartitions }) => ({
      memberId,
      assignment: peer.encodeConsumerProtocolAssignment({
        version: 0,
        assignedPartitions,
        userData: exclusive ? GRANTED : NO_DATA,
      }),
    }));
  }

  #send<Args extends unknown[], Response>(api: API<Args, Response>, ...args: NoInfer<Args>): Promise<Response> {
    return this.#ask((broker) => this.#connections.send(broker, api, ...args));
  }

  async #ask<Response>(request: (broker: Broker) => Promise<Response>): Promise<Response> {
    // A coordinator that is cut off from its cluster still accepts heartbeats.
    if (this.#broker !== null && this.#wasListed && !this.#cluster.lists(this.#broker)) this.#broker = null;
    this.#broker ??= await this.#find();
    this.#wasListed = this.#cluster.lists(this.#broker);
    try {
      return await request(this.#broker);
    } catch (error) {
      this.#broker = null;
      throw error;
    }
  }

  async #find(): Promise<Broker> {
    const [found] = (await this.#cluster.any(this.#cluster.peer.findCoordinatorV3.api, 0, [this.#group])).coordinators;
    if (found === undefined) throw unavailable(`the group ${this.#group} has no coordinator`);
    this.#check(found.errorCode, "find the coordinator of");
    return found;
  }

  #check(code: number, action: string): void {
    if (code === 0) return;
    const error = this.#cluster.errorOf(code, `${action} the group ${this.#group}`);
    if (hasCode(error, "UNAVAILABLE")) this.#broker = null;
    if (isKafkaError(error, "UNKNOWN_MEMBER_ID")) this.#memberId = "";
    throw error;
  }
}

export function indexes(length: number): number[] {
  return Array.from({ length }, (_, index) => index);
}
