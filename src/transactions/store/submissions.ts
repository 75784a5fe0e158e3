/**
 * The tasks and messages that one transaction submits to one store.
 *
 *     only participant       the branch's one-phase commit writes them
 *     several participants   the branch commits an outbox, which `../outboxes.ts` applies after the others have committed
 *
 * They take no locks, so transactions that submit to one queue do not conflict. Only an ID is locked, as a reservation
 * key that exists until the outbox is applied.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { OperationContext, tryOnceIfZeroTimeout } from "../../client/context/operation-context.ts";
import type { Admit, StagedPart, StagedWrite, Staging } from "../../client/kv/staging.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { InFlightCalls } from "../handle-calls.ts";
import type { TransactionName } from "../participant.ts";
import { type BufferedWrite, outboxKey, reservationKey } from "./layout.ts";
import type { Locking } from "./locks.ts";
import { encodeOutbox } from "./staged-writes.ts";
import type { AttachedSubmissions, StoreBranch } from "./store-branch.ts";

/** With these limits, an outbox is always applied within etcd's 128 operations and 1.5 MiB per request. */
const MAX_SUBMISSIONS = 100;
const MAX_IDS = 25;
const MAX_GROUPS = 25;
const MAX_BYTES = 1_000_000;

export interface SubmissionsContext {
  readonly name: TransactionName;
  readonly store: Store;
  readonly branch: Promise<StoreBranch>;
  readonly ctx: OperationContext;
  readonly calls: Pick<InFlightCalls, "run">;
  /** Returns the names of the transaction's other participants. */
  others(): readonly string[];
}

export class Submissions implements AttachedSubmissions {
  readonly writes: StagedWrite[] = [];
  readonly unique: Map<ByteString, ByteString> = new Map();
  readonly immediate: Map<ByteString, ByteString> = new Map();
  readonly sampleKeys: ByteString[] = [];
  readonly #context: SubmissionsContext;
  readonly #counts = new Map<ByteString, number>();
  readonly #groups = new Set<ByteString>();
  #bytes = 0;
  #previous: Promise<unknown> = Promise.resolve();

  constructor(context: SubmissionsContext) {
    this.#context = context;
  }

  /** Returns the interface for one handle, which locks its IDs as `locking` says. */
  staging(locking: Locking | null): Staging {
    return {
      run: (call) => this.#context.calls.run(call),
      add: (...args) => {
        const added = this.#previous.then(() => this.#add(locking, ...args));
        this.#previous = added.catch(() => undefined);
        return added;
      },
    };
  }

  /** Returns the outbox and the reservations. They are ordinary writes, so recovery in any release commits them. */
  preparedWrites(): ReadonlyMap<ByteString, BufferedWrite> {
    const deferred = this.writes.filter(({ isImmediate }) => isImmediate !== true);
    const outbox = encodeOutbox({ after: this.#context.others(), writes: deferred });
    const writes = new Map([[outboxKey(this.#context.name), { value: outbox, lease: 0n }]]);
    for (const [key, value] of this.immediate) writes.set(key, { value, lease: 0n });
    for (const [key, value] of this.unique) writes.set(reservationKey(key), { value, lease: 0n });
    return writes;
  }

  async #add(
    locking: Locking | null,
    write: StagedWrite,
    destination: ByteString,
    options: CallOptions,
    admit: Admit,
    part?: StagedPart,
  ): Promise<ByteString | null> {
    using ctx = new OperationContext(this.#context.store.clock, tryOnceIfZeroTimeout(options), this.#context.ctx);
    const branch = await this.#context.branch;
    const { uniqueKey, puts, append } = write;
    if (uniqueKey !== null) {
      const existing = this.unique.get(uniqueKey) ?? (await ctx.race(branch.readUnique(uniqueKey, locking)));
      if (existing !== null) return existing;
    }
    const bytes = this.#bytes + JSON.stringify(write).length;
    this.#checkLimits(write, bytes);
    const staged = this.#counts.get(destination) ?? 0;
    await admit(staged, ctx, 1);
    const inPart = (part && this.#counts.get(part.prefix)) ?? 0;
    if (part !== undefined) await part.admit(inPart, ctx, 1);
    ctx.throwIfDone();
    branch.attach(this);
    this.writes.push(write);
    this.#bytes = bytes;
    if (staged === 0) this.sampleKeys.push(append?.prefix ?? puts[0]?.key ?? destination);
    this.#counts.set(destination, staged + 1);
    if (part !== undefined) this.#counts.set(part.prefix, inPart + 1);
    if (append !== null) this.#groups.add(append.prefix);
    for (const { key, value } of puts) if (key === uniqueKey) this.unique.set(key, value);
    if (write.isImmediate) {
      for (const { key, value } of puts) this.immediate.set(key, value);
      for (const key of write.wakeKeys) this.immediate.set(key, "");
    }
    return null;
  }

  #checkLimits({ uniqueKey, append }: StagedWrite, bytes: number): void {
    const check = (count: number, limit: number, what: string, remedy = "split the transaction"): void => {
      if (count > limit)
        throw invalidArgument(`the transaction would submit ${count} ${what}, limit is ${limit}; ${remedy}`);
    };
    check(this.writes.length + 1, MAX_SUBMISSIONS, "tasks and messages", "submit one task that submits the others");
    if (uniqueKey !== null) check(this.unique.size + 1, MAX_IDS, "tasks and messages with an id", "omit the id");
    if (append !== null && !this.#groups.has(append.prefix)) check(this.#groups.size + 1, MAX_GROUPS, "message groups");
    check(bytes, MAX_BYTES, "bytes of tasks and messages", "store the payload separately and pass a reference");
  }
}
