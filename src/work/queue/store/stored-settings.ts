/**
 * What a client knows of the stored settings of one task type, queue or topic. One request reads the format key, which is
 * also the encryption mark (`storage/format-version.ts`), the optional entries below it, and a task type's record
 * (`../../tasks/store/options/type-settings.ts`). For a user who may not read them, there are none.
 *
 * This copy can be out of date, so sends keep their own guard. But a server logs even the writes that it refuses, so a
 * client also reads the mark before it first sends plain text.
 */

import { clusterGeneration } from "../../../client/connection/cluster-change.ts";
import type { CallOptions, Store } from "../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import type { Encryption } from "../../../client/kv/encryption.ts";
import { type Reads, type Results, readNamed } from "../../../client/kv/multi-read.ts";
import { getOp, prefixEnd, rangeRequest } from "../../../client/kv/requests.ts";
import { PreliminaryRequest, patiently } from "../../../client/session/preliminary-request.ts";
import type { ByteString, KeyValue, RangeResult, RequestOp } from "../../../shared/wire/kv.ts";
import { ROLLOUT, recordRollout, type Stage, stageOf, writeStage } from "../../encryption/rollout.ts";
import { SecretCheck } from "../../encryption/secrets/secret-check.ts";
import { endsWithin } from "../../handlers/shutdown.ts";
import { checkPlaintext, ENCRYPTED_FORMAT, type Marked } from "../../storage/format-version.ts";

const LOAD_TIMEOUT_MS = 10_000;
const PAUSE_AFTER_FAILURE_MS = 60_000;
const PAUSE_AFTER_DENIAL_MS = 600_000;
const STAGED_TIMEOUT_MS = 2_000;
const STAGED_MAX_AGE_MS = 1_000;

export class StoredSettings {
  /** Whether the mark was set when the client last read it, or the store has refused plain text since. */
  isEncrypted = false;
  /** Whether the client's latest handle with keys refuses plain text. */
  isRequiredByClient = false;
  /** Whether the client has defined a handler for the task type, or has also started a worker. */
  role: "producer" | "definer" | "worker" = "producer";
  /** Whether a handle has options to compare with the record. Otherwise `read` leaves it out. */
  needsRecord = false;
  #record: { readonly kv: KeyValue | undefined; readonly revision: number } | undefined;
  #recordDeniedUntil = Number.NEGATIVE_INFINITY;
  readonly secrets: SecretCheck;
  readonly #store: Store;
  readonly #layout: Marked;
  #entries = new Map<string, KeyValue>();
  /** The cluster generation that the other fields describe. */
  #generation: number;
  /** The revision of the last read. */
  #revision = 0;
  /** The changes that a watch has reported since, which a read in flight may lack. */
  readonly #observed = new Map<ByteString, { readonly kv: KeyValue; readonly exists: boolean }>();
  /** When the last successful read started, by the monotonic clock. */
  #readAt = Number.NEGATIVE_INFINITY;
  #pausedUntil = Number.NEGATIVE_INFINITY;
  #loading: Promise<void> | undefined;
  /** Replaces a failed `load` for the sends that have waited for it. */
  readonly #reloading: PreliminaryRequest<void>;
  readonly #writtenStages = new Set<Stage>();
  readonly #marking: { [Name in Stage]?: Promise<void> | undefined } = {};
  /** Later sends must not overtake these. */
  #waitingSends = 0;

  constructor(store: Store, layout: Marked) {
    this.#store = store;
    this.#layout = layout;
    this.secrets = new SecretCheck(store, layout, this);
    this.#reloading = new PreliminaryRequest(store, () => this.read({ timeoutMs: LOAD_TIMEOUT_MS }));
    this.#generation = clusterGeneration(store);
  }

  keyOf(name: string): ByteString {
    return `${this.#layout.format}/${name}`;
  }

  /** The entries by name, as last read. */
  get entries(): ReadonlyMap<string, KeyValue> {
    this.#checkGeneration();
    return this.#entries;
  }

  /** The task type's record, as last read. */
  get record(): KeyValue | undefined {
    return this.hasReadRecord ? this.#record?.kv : undefined;
  }

  get hasReadRecord(): boolean {
    this.#checkGeneration();
    return this.#record !== undefined;
  }

  /** Takes the record as it was read at `revision`. */
  observeRecord(kv: KeyValue | undefined, revision: number): void {
    this.#checkGeneration();
    if (revision >= (this.#record?.revision ?? 0)) this.#record = { kv, revision };
  }

  /** Executes `reads`, and brings `record` up to date in the same request. */
  async readWithRecord<const Shape extends Reads>(
    reads: Shape,
    call: CallOptions | OperationContext,
  ): Promise<Results<Shape>> {
    return (await this.#readWithRecord(reads, call)).results as Results<Shape>;
  }

  async #readWithRecord(
    reads: Reads,
    call: CallOptions | OperationContext,
  ): Promise<{ readonly results: unknown; readonly revision: number }> {
    const [store, key] = [this.#store, this.#layout.settings];
    // The caller knows the shape.
    const results = reads as RequestOp;
    if (key === undefined || store.clock.now() < this.#recordDeniedUntil)
      return await readNamed(store, { results }, call);
    try {
      const found = await readNamed(store, { results, record: getOp(key) }, call);
      this.observeRecord(found.record.kvs[0], found.revision);
      return found;
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      const found = await readNamed(store, { results }, call);
      this.#record = undefined;
      this.#recordDeniedUntil = store.clock.now() + PAUSE_AFTER_DENIAL_MS;
      return found;
    }
  }

  async read(call: CallOptions): Promise<void> {
    const startedAt = this.#store.clock.now();
    // A role may cover the format key, but not the entries.
    const found = (await this.#range(prefixEnd(this.keyOf("")), call)) ?? (await this.#range("", call));
    this.#checkGeneration();
    this.#readAt = Math.max(this.#readAt, startedAt);
    this.#pausedUntil = Number.NEGATIVE_INFINITY;
    const revision = found?.revision ?? this.#revision;
    if (revision < this.#revision) return;
    this.#revision = revision;
    this.#entries = new Map();
    this.isEncrypted = false;
    for (const kv of found?.kvs ?? []) this.#apply(kv, true);
    for (const [key, { kv, exists }] of this.#observed) {
      if (kv.modRevision > revision) this.#apply(kv, exists);
      else this.#observed.delete(key);
    }
  }

  /**
   * Reads the settings unless the copy is younger than `maxAgeMs`, or a read has just failed. Concurrent calls share the
   * request. Returns a promise only if there is one, and never rejects.
   */
  load(maxAgeMs: number = Number.POSITIVE_INFINITY, timeoutMs: number = LOAD_TIMEOUT_MS): Promise<void> | undefined {
    const { clock } = this.#store;
    if (this.isYoungerThan(maxAgeMs) || clock.now() < this.#pausedUntil) return undefined;
    this.#loading ??= this.read({ timeoutMs })
      .catch(() => void (this.#pausedUntil = clock.now() + PAUSE_AFTER_FAILURE_MS))
      .finally(() => (this.#loading = undefined));
    return this.#loading;
  }

  isYoungerThan(ageMs: number): boolean {
    this.#checkGeneration();
    return this.#store.clock.now() - this.#readAt < ageMs;
  }

  /** Applies a change that a watch has reported. Other keys are ignored. */
  observe(kv: KeyValue, exists: boolean): void {
    if (!kv.key.startsWith(this.#layout.format)) return;
    this.#checkGeneration();
    if (kv.modRevision <= (this.#observed.get(kv.key)?.kv.modRevision ?? this.#revision)) return;
    this.#observed.set(kv.key, { kv, exists });
    this.#apply(kv, exists);
  }

  /**
   * Reads the mark, for a write that no guard covers.
   * @throws QuorateError `ENCRYPTION_KEY_MISSING`
   */
  async verifyPlaintext(call: CallOptions): Promise<void> {
    await this.read(call);
    this.#checkPlaintext();
  }

  /**
   * Like `verifyPlaintext`, inside a transaction. Open SQL transactions may hold all connections of a pooler, so the read
   * cannot be required: if it fails, only the workers refuse the input.
   */
  async verifyStagedPlaintext(): Promise<void> {
    const loading = this.load(STAGED_MAX_AGE_MS, STAGED_TIMEOUT_MS);
    // The read may be that of a send, with a longer timeout.
    if (loading !== undefined && !(await endsWithin(this.#store.clock, loading, { timeoutMs: STAGED_TIMEOUT_MS }))) {
      this.#pausedUntil = this.#store.clock.now() + PAUSE_AFTER_FAILURE_MS;
    }
    this.#checkPlaintext();
  }

  /**
   * Reads the mark before the first plain send, and again while it is set. The read runs beside `session`, which also
   * takes a request at first. If the store refuses it, the send's guard alone decides.
   * @throws QuorateError `ENCRYPTION_KEY_MISSING`
   */
  beforePlainSend<T>(session: Promise<T>, ctx: OperationContext): Promise<T> {
    const loading = this.load(this.isEncrypted ? 0 : Number.POSITIVE_INFINITY);
    return loading === undefined && this.#waitingSends === 0 ? session : this.#holdSend(session, loading, ctx);
  }

  /** Stores a writer's stage (`encryption/rollout.ts`), once for each cluster. Never rejects: the next call tries again. */
  markEncrypted(encryption: Encryption | undefined): Promise<void> | undefined {
    if (encryption === undefined) return undefined;
    this.#checkGeneration();
    const stage = stageOf(encryption);
    if (this.#writtenStages.has(stage)) return undefined;
    this.#marking[stage] ??= writeStage(this.#store, this.#layout, stage, false).then((isSettled) => {
      if (isSettled) this.#writtenStages.add(stage);
      this.#marking[stage] = undefined;
    });
    return this.#marking[stage];
  }

  /** Like `markEncrypted`, but a message must not be encrypted during a rollout that its consumers cannot see. */
  beforeMessage(encryption: Encryption, ctx: OperationContext): Promise<void> | undefined {
    const marking = this.markEncrypted(encryption);
    if (marking === undefined) return undefined;
    const stage = stageOf(encryption);
    return ctx.race(marking).then(async () => {
      if (stage !== "allowPlaintext" || this.#writtenStages.has(stage)) return;
      await patiently(this.#store, ctx, () => recordRollout(this.#store, this.#layout, stage, ctx.callOptions()));
    });
  }

  /** Whether a client has accepted both plain and encrypted values, as last read. */
  get hasRollout(): boolean {
    return this.entries.has(ROLLOUT);
  }

  /** Stores a consumer's stage. Never rejects. */
  async updateMark(encryption: Encryption | undefined): Promise<void> {
    if (encryption !== undefined) await writeStage(this.#store, this.#layout, stageOf(encryption), true);
  }

  async #holdSend<T>(session: Promise<T>, loading: Promise<void> | undefined, ctx: OperationContext): Promise<T> {
    this.#waitingSends += 1;
    try {
      // The session may fail first, and its error says more about an outage.
      const result = await session;
      await ctx.race(loading ?? this.#loading ?? Promise.resolve());
      if (!this.isYoungerThan(Number.POSITIVE_INFINITY)) await this.#reloading.join(ctx).catch(() => ctx.throwIfDone());
      this.#checkPlaintext();
      return result;
    } finally {
      this.#waitingSends -= 1;
    }
  }

  /** After a failed read, the mark may have been removed. */
  #checkPlaintext(): void {
    if (this.isEncrypted && this.#store.clock.now() >= this.#pausedUntil)
      checkPlaintext(this.#layout, ENCRYPTED_FORMAT);
  }

  /** Returns null without permission. */
  async #range(
    rangeEnd: ByteString,
    call: CallOptions,
  ): Promise<{ readonly kvs: readonly KeyValue[]; readonly revision: number } | null> {
    try {
      if (this.needsRecord && this.role === "producer") {
        const { results, revision } = await this.#readWithRecord(getOp(this.#layout.format, { rangeEnd }), call);
        return { kvs: (results as RangeResult).kvs, revision };
      }
      const { kvs, header } = await this.#store.range(rangeRequest(this.#layout.format, { rangeEnd }), call);
      return { kvs, revision: header.revision };
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      return null;
    }
  }

  #apply(kv: KeyValue, exists: boolean): void {
    const prefix = this.keyOf("");
    if (kv.key === this.#layout.format) this.isEncrypted = exists && kv.value === ENCRYPTED_FORMAT;
    if (!kv.key.startsWith(prefix)) return;
    if (exists) this.#entries.set(kv.key.slice(prefix.length), kv);
    else this.#entries.delete(kv.key.slice(prefix.length));
  }

  /** A restored cluster has other values, at earlier revisions. */
  #checkGeneration(): void {
    const generation = clusterGeneration(this.#store);
    if (generation === this.#generation) return;
    this.#generation = generation;
    this.#entries = new Map();
    this.#revision = 0;
    this.#record = undefined;
    this.#observed.clear();
    this.#readAt = Number.NEGATIVE_INFINITY;
    this.#pausedUntil = Number.NEGATIVE_INFINITY;
    this.#writtenStages.clear();
  }
}
