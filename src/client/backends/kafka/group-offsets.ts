/** Reads and changes a group's committed offsets from outside the group. */
import { badValue, invalidArgument } from "../../../shared/arguments/check.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { unavailable } from "../../drivers/errors.ts";
import type { TopicFrom } from "../../work/topics/offset.ts";
import { EARLIEST, LATEST, listOffsets } from "./admin.ts";
import type { GroupContext } from "./context.ts";
import { Coordinator, indexes, NOT_A_MEMBER, type Position } from "./coordinator.ts";
import { failedPrecondition, isRebalance } from "./errors.ts";
import { parseOffset } from "./layout.ts";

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

  async lag(partitions: number): Promise<number[]> {
    const [committed, first, ends] = await Promise.all([
      this.#committed(partitions),
      this.#list(EARLIEST),
      this.#list(LATEST),
    ]);
    return ends.map((end, at) => Math.max(0, end - Math.max(committed.get(at) ?? 0, first[at] ?? 0)));
  }

  /**
   * Stores the start position unless the group already has offsets. A partition that has no committed offset starts at
   * its oldest record.
   */
  async create(from: TopicFrom, partitions: number): Promise<void> {
    const isNew = async (): Promise<boolean> => (await this.#committed(partitions)).size === 0;
    if (await isNew()) await this.#commit(await this.#resolve(from), isNew);
  }

  async seek(to: TopicFrom): Promise<void> {
    const positions = await this.#resolve(to);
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
        if ((await isNeeded?.()) !== false) await this.#coordinator.commit(generation, positions);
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

  async #resolve(from: TopicFrom): Promise<Position[]> {
    const topic = this.#group.topic.name;
    const each = (offsets: readonly number[]): Position[] =>
      offsets.map((offset, partition) => ({ topic, partition, offset }));
    if (from === "earliest") return each(await this.#list(EARLIEST));
    const ends = await this.#list(LATEST);
    if (from === "latest") return each(ends);
    if ("time" in from) {
      const found = await this.#list(Math.ceil(Number(from.time)));
      return each(found.map((offset, partition) => (offset < 0 ? (ends[partition] ?? 0) : offset)));
    }
    const { partition, offset } = parseOffset(from.offset, "topic position");
    if (offset <= (ends[partition] ?? -1)) return [{ topic, partition, offset }];
    throw invalidArgument(
      `"${from.offset}" is not an offset of the topic ${topic}: use one from a message or from publish()`,
    );
  }

  #list(timestamp: number): Promise<readonly number[]> {
    return listOffsets(this.#group.cluster, this.#group.topic.name, timestamp, this.#ctx);
  }

  #committed(partitions: number): Promise<Map<number, number>> {
    return this.#group.cluster.retry(this.#ctx, () =>
      this.#coordinator.committed(this.#group.topic.name, indexes(partitions)),
    );
  }
}
