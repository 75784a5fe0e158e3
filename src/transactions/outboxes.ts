/**
 * Applies the outboxes of committed transactions (`store/submissions.ts`). An outbox is applied only after every other
 * participant has committed, so that a handler always sees the transaction's writes. The coordinator does this, or else
 * recovery. Applying an outbox deletes it, so it happens once.
 */

import { Backoff } from "../client/connection/backoff.ts";
import { isResponseLost } from "../client/connection/no-space.ts";
import type { Store } from "../client/connection/store.ts";
import { type EndSignal, hasCode, isRetryable, OperationContext } from "../client/context/operation-context.ts";
import { deleteOp, isCreatedAt, prefixRange, rangeRequest } from "../client/kv/requests.ts";
import type { Clock } from "../environment.ts";
import { logOf } from "../shared/arguments/warning.ts";
import type { KeyValue } from "../shared/wire/kv.ts";
import type { CoordinatorId } from "./coordinator/coordinator-id.ts";
import type { ParticipantAdapter } from "./coordinator/participant-adapter.ts";
import { slotKey, slotRecordOf } from "./coordinator/records.ts";
import { forEachConcurrently } from "./coordinator/recovery.ts";
import { RESTORED, RestoredLog, restoredSlotKey } from "./coordinator/restored-log.ts";
import { parseTransactionName, realmOf } from "./names.ts";
import type { Participant, TransactionName } from "./participant.ts";
import { OUTBOXES, outboxKey, reservationKey } from "./store/layout.ts";
import { decodeOutbox, type Outbox, transactWith } from "./store/staged-writes.ts";
import { StoreParticipant } from "./store/store-participant.ts";

/** Time limit for one outbox, in ms. A later recovery pass tries again. */
const TIMEOUT_MS = 10_000;
const WARN_AFTER_MS = 60_000;

export interface OutboxesContext {
  readonly store: Store;
  readonly realm: CoordinatorId;
  readonly participants: ReadonlyMap<string, Participant<object>>;
  readonly lifetime: EndSignal;
}

export class Outboxes {
  readonly #context: OutboxesContext;
  /** When a recovery pass first failed to apply each outbox, by participant and then by transaction. */
  readonly #waitingSince = new Map<string, ReadonlyMap<TransactionName, number>>();
  #lastPass: Promise<unknown> = Promise.resolve();
  #nextPass: Promise<readonly unknown[]> | null = null;

  constructor(context: OutboxesContext) {
    this.#context = context;
  }

  /**
   * Observes the coordinator's calls to `participants`. Call `finish` when the protocol has ended: it applies the outboxes
   * in `stores` if every participant has committed, and never rejects.
   */
  track(
    name: TransactionName,
    participants: readonly ParticipantAdapter[],
    stores: readonly Store[],
  ): { readonly participants: readonly ParticipantAdapter[]; finish(): Promise<void> } {
    const pending = new Set(participants);
    const observed = participants.map(
      (adapter): ParticipantAdapter => ({
        ...adapter,
        prepare: async (call) => {
          const vote = await adapter.prepare(call);
          if (vote === "readOnly") pending.delete(adapter);
          return vote;
        },
        commit: async (call) => {
          await adapter.commit(call);
          pending.delete(adapter);
        },
      }),
    );
    const applyIn = async (store: Store): Promise<void> => {
      // This continues while the client closes, like the second phase itself.
      using ctx = new OperationContext(store.clock, { timeoutMs: TIMEOUT_MS });
      const kv = await readOutbox(store, name, ctx);
      if (kv !== undefined) await apply(store, kv, decodeOutbox(kv), ctx);
    };
    const finish = async (): Promise<void> => {
      if (pending.size > 0) return;
      // Warn at once, because the process may exit before recovery tries again.
      const warn = (error: unknown): void =>
        warnWaiting(this.#context.store.clock, name, `${String(error)}; recovery tries again`);
      await Promise.all(stores.map((store) => applyIn(store).catch(warn)));
    };
    return { participants: observed, finish };
  }

  /** Applies every outbox that is ready, in a pass that starts after this call. Resolves to the errors. */
  recover(): Promise<readonly unknown[]> {
    this.#nextPass ??= this.#lastPass.then(async () => {
      this.#nextPass = null;
      const errors: unknown[] = [];
      const stores = [...this.#context.participants.values()].filter((item) => item instanceof StoreParticipant);
      await Promise.all(stores.map((at) => this.#recoverIn(at, errors).catch((error: unknown) => errors.push(error))));
      return errors;
    });
    this.#lastPass = this.#nextPass;
    return this.#nextPass;
  }

  async #recoverIn(at: StoreParticipant, errors: unknown[]): Promise<void> {
    const { store, realm, lifetime } = this.#context;
    using ctx = new OperationContext(store.clock, { timeoutMs: TIMEOUT_MS }, lifetime);
    const { key, rangeEnd } = prefixRange(OUTBOXES);
    const listing = at.store.range(rangeRequest(key, { rangeEnd, keysOnly: true }), ctx.callOptions());
    const { kvs } = await ctx.race(listing).catch((error: unknown) => {
      // A user without this permission cannot have written an outbox.
      if (hasCode(error, "PERMISSION_DENIED")) return { kvs: [] };
      throw error;
    });
    if (kvs.length === 0) return void this.#waitingSince.delete(at.name);
    const ownRealm = await realm.read(ctx.callOptions());
    const restored = rangeRequest(RESTORED, { rangeEnd: prefixRange(RESTORED).rangeEnd, keysOnly: true });
    const log = new RestoredLog((await ctx.race(store.range(restored, ctx.callOptions()))).kvs, ownRealm);
    // Another cluster's transaction may use the same participant names for other resources.
    const names = kvs
      .map((kv) => kv.key.slice(key.length))
      .filter((name) => realmOf(name) === ownRealm || log.isInherited(name));
    const waiting = new Map<TransactionName, number>();
    await forEachConcurrently(names, async (name) => {
      const obstacle = await this.#recoverOutbox(at, name).catch((error: unknown) => {
        errors.push(error);
        return `${String(error)}; fix the cause`;
      });
      if (obstacle === null) return;
      const since = this.#waitingSince.get(at.name)?.get(name) ?? store.clock.now();
      waiting.set(name, since);
      if (store.clock.now() - since >= WARN_AFTER_MS) warnWaiting(store.clock, name, obstacle);
    });
    this.#waitingSince.set(at.name, waiting);
  }

  /** Applies one outbox. Returns why it has to wait, or null. */
  async #recoverOutbox(at: StoreParticipant, name: TransactionName): Promise<string | null> {
    const { store, participants, lifetime } = this.#context;
    using ctx = new OperationContext(store.clock, { timeoutMs: TIMEOUT_MS }, lifetime);
    const kv = await readOutbox(at.store, name, ctx);
    if (kv === undefined) return null;
    const outbox = decodeOutbox(kv);
    for (const other of outbox.after) {
      const participant = participants.get(other);
      if (participant === undefined) {
        if (await this.#isRecordedAsCommitted(at, name, other, ctx)) continue;
        return `${other} may not have committed; register it with transactions.use()`;
      }
      if ((await ctx.race(participant.status(name, ctx.callOptions()))) === "prepared") {
        return `${other} has not committed; check that it is reachable`;
      }
    }
    await apply(at.store, kv, outbox, ctx);
    return null;
  }

  /** Both protocols remove their records of a committed transaction only after the participants have committed. */
  async #isRecordedAsCommitted(
    at: StoreParticipant,
    name: TransactionName,
    participant: string,
    ctx: OperationContext,
  ): Promise<boolean> {
    const parts = parseTransactionName(name);
    if (parts === null) return (await ctx.race(at.records.read(name, ctx.callOptions()))) === null;
    const { store, realm } = this.#context;
    const isOwn = parts.realm === (await realm.read(ctx.callOptions()));
    const key = isOwn ? slotKey(parts.slot) : restoredSlotKey(parts.realm, parts.slot);
    const [kv] = (await ctx.race(store.range(rangeRequest(key), ctx.callOptions()))).kvs;
    const decision = kv === undefined ? null : slotRecordOf(kv).durable.decision;
    return decision?.epoch !== parts.epoch || !decision.participants.includes(participant);
  }
}

function warnWaiting(clock: Clock, name: TransactionName, obstacle: string): void {
  logOf(clock).warnOnce(
    `the tasks and messages of the committed transaction ${name} are not enqueued yet: ${obstacle}`,
    "QUORATE_SUBMISSIONS_WAITING",
    `submissions: ${obstacle}`,
  );
}

async function readOutbox(store: Store, name: TransactionName, ctx: OperationContext): Promise<KeyValue | undefined> {
  return (await ctx.race(store.range(rangeRequest(outboxKey(name)), ctx.callOptions()))).kvs[0];
}

async function apply(store: Store, kv: KeyValue, { writes }: Outbox, ctx: OperationContext): Promise<void> {
  const reservations = writes.flatMap(({ uniqueKey }) => (uniqueKey === null ? [] : [reservationKey(uniqueKey)]));
  const success = [kv.key, ...reservations].map((key) => deleteOp(key));
  const request = { compare: [isCreatedAt(kv.key, kv.createRevision)], success, failure: [] };
  const backoff = new Backoff(store.random);
  for (;;) {
    try {
      await ctx.race(transactWith(store, request, writes, ctx));
      return;
    } catch (error) {
      if (!isRetryable(error) && !isResponseLost(error)) throw error;
      await ctx.sleep(backoff.next());
    }
  }
}
