/** Reads and changes a group's committed offsets from outside the group. */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { badValue, invalidArgument } from "../../shared/arguments/check.ts";
import type { TopicFrom } from "../../work/api/topic-types.ts";
import { EARLIEST, LATEST, listOffsets, type TopicInfo } from "./admin.ts";
import type { GroupContext } from "./context.ts";
import { Coordinator, NOT_A_MEMBER, type Position } from "./coordinator.ts";
import { failedPrecondition, isRebalance } from "./errors.ts";
import { parseOffset } from "./layout.ts";
import { missingOffsets, resolvePosition, storeStarts } from "./start-offsets.ts";

/** Validates a start position as far as possible without contacting a broker. */
export function checkPosition(from: TopicFrom, call: string): void {
  if (typeof from === "string") return;
  if (Object.keys(from).length !== 1) throw invalidArgument(`${call}: a position needs exactly one of time and offset`);
  if ("offset" in from) parseOffset(from.offset, call);
  else if (!(Number(from.time) >= 0 && Number(from.time) <= Number.MAX_SAFE_INTEGER)) {
    throw badValue(from.time, call, "time", "give a valid Date, or milliseconds of Unix time");
  }
}

export class GroupOffsets implements AsyncDisposable {
  readonly #group: GroupContext;
  readonly #ctx: OperationContext;
  readonly #coordinator: Coordinator;

  constructor(group: GroupContext, ctx: OperationContext) {
    this.#group = group;
    this.#ctx = ctx;
    this.#coordinator = new Coordinator(group.cluster, group.groupId, group.sessionTtlMs);
  }

  async lag(topic: TopicInfo, from: TopicFrom): Promise<number[]> {
    const { cluster } = this.#group;
    return await cluster.retry(this.#ctx, async () => {
      const [committed, first, ends] = await Promise.all([
        this.#coordinator.committed(topic),
        listOffsets(cluster, topic.name, EARLIEST),
        listOffsets(cluster, topic.name, LATEST),
      ]);
      const offsets = new Map(committed.offsets);
      const starts = offsets.size === 0 ? [] : await missingOffsets(cluster, topic, committed, from);
      for (const { partition, offset } of starts) offsets.set(partition, offset);
      return ends.map((end, at) => Math.max(0, end - Math.max(offsets.get(at) ?? 0, first[at] ?? 0)));
    });
  }

  /** Stores the start of the partitions that have no offset. */
  async create(topic: TopicInfo, from: TopicFrom): Promise<void> {
    const { cluster } = this.#group;
    const starts = await cluster.retry(this.#ctx, () => storeStarts(cluster, this.#coordinator, topic, from));
    if (starts.length === 0) return;
    const isNew = async (): Promise<boolean> => (await this.#coordinator.committed(topic)).offsets.size === 0;
    // The members of a group that has offsets fill the gaps themselves.
    if (await cluster.retry(this.#ctx, isNew)) await this.#commit(starts, isNew);
  }

  async seek(topic: TopicInfo, to: TopicFrom): Promise<void> {
    const { cluster } = this.#group;
    const positions = await cluster.retry(this.#ctx, () => resolvePosition(cluster, topic, to));
    await this.#ctx.raceWrite("group.seek", () => this.#commit(positions));
  }

  delete(partitions: number): Promise<void> {
    return this.#group.cluster.retry(this.#ctx, () =>
      this.#coordinator.deleteOffsets(this.#group.topic.name, partitions),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#coordinator.leave();
    this.#coordinator[Symbol.dispose]();
  }

  /**
   * Commits offsets. Only members may commit for an active group, so in that case this joins the group and holds all
   * partitions until disposal.
   */
  #commit(positions: readonly Position[], isNeeded?: () => Promise<boolean>): Promise<void> {
    let isActive = false;
    return this.#group.cluster.retry(this.#ctx, async () => {
      try {
        const generation = isActive ? await this.#takeOver() : NOT_A_MEMBER;
        if ((await isNeeded?.()) === false) return;
        this.#ctx.throwIfDone();
        await this.#coordinator.commit(generation, positions);
      } catch (error) {
        if (!isRebalance(error)) throw error;
        isActive = true;
        throw unavailable(`${this.#group.description} keeps rebalancing: retry later`, error);
      }
    });
  }

  async #takeOver(): Promise<number> {
    const { generation, exclusive } = await this.#coordinator.join(this.#group.topic.name, true);
    if (exclusive) return generation;
    throw failedPrecondition(
      `cannot move ${this.#group.description}: its leader uses another Kafka client; stop those members first`,
    );
  }
}
