/** A counter that every site can add to. Each writer keeps its own total, and a read sums them. */
import type { CallOptions, ReadOptions } from "../../client/connection/store.ts";
import { QuorateError } from "../../errors.ts";
import { badValue, checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { bytesOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { COUNTER_RECORD, type CounterRecord } from "./counter-record.ts";
import { prefixOf, versionOf } from "./layout.ts";
import type { Draft, LocalWrites } from "./local-writes.ts";
import type { Site } from "./site.ts";
import { warnOfManyWriters } from "./writer-warning.ts";

/** The writer's last stored record. It is never read back, because a restored store may have an older one. */
export interface CounterWriter {
  readonly id: string;
  readonly record: CounterRecord;
}

/** A counter that each site adds to on its own. It cannot enforce a bound, such as stock that must not go negative. */
export class ReplicaCounter {
  readonly name: string;
  readonly #site: Site;
  readonly #writes: LocalWrites<CounterRecord, CounterWriter>;
  readonly #prefix: ByteString;
  readonly #description: string;

  /** @internal Use `replica.counter()`. */
  constructor(site: Site, writes: LocalWrites<CounterRecord, CounterWriter>, name: string, owner: string) {
    this.#prefix = prefixOf("counter", name, "replica.counter");
    this.name = name;
    this.#site = site;
    this.#writes = writes;
    this.#description = `counter ${JSON.stringify(name)} of ${owner}`;
  }

  /** Returns the sum of the additions that this site knows of, initially 0. */
  async get(options?: ReadOptions): Promise<bigint> {
    const site = this.#site;
    const entries = site.kv.range({ prefix: bytesOf(this.#prefix) }, checkOptions("counter.get", options, is.READ));
    let [sum, writers] = [0n, 0];
    for await (const { record } of site.records(COUNTER_RECORD, entries)) {
      if (record instanceof QuorateError) throw record;
      sum += record.total;
      writers += 1;
    }
    warnOfManyWriters(site, this.#description, writers);
    return sum;
  }

  /**
   * Adds an integer, which may be negative; by default 1. A lost response is retried without counting twice, for 10 s by default.
   * @throws QuorateError `OUTCOME_UNKNOWN` if the time ran out in doubt. The addition counts once or not at all.
   */
  async add(delta: bigint | number = 1n, options?: CallOptions): Promise<void> {
    options = checkOptions("counter.add", options, is.CALL);
    if (typeof delta !== "bigint" && !Number.isSafeInteger(delta)) {
      throw badValue(delta, "counter.add", "delta", "give a whole number below 2^53, or a bigint");
    }
    const load = (writer: CounterWriter | undefined) => Promise.resolve(this.#draftOf(writer));
    await this.#writes.write(
      { site: this.#site, path: this.#prefix, description: this.#description, load },
      (draft) => {
        const record = { number: draft.record.number + 1, total: draft.record.total + BigInt(delta) };
        return { ...draft, record, writer: { id: draft.path.slice(this.#prefix.length), record } };
      },
      options,
    );
  }

  #draftOf(writer: CounterWriter | undefined): Draft<CounterRecord, CounterWriter> {
    const path = this.#prefix + (writer?.id ?? this.#site.newId());
    const included = writer === undefined ? [] : [versionOf(path, COUNTER_RECORD.encode(writer.record)).key];
    return { path, record: writer?.record ?? { number: 0, total: 0n }, included, writer };
  }
}
