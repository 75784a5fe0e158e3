/**
 * This process's pool of coordinator log slots. Each in-flight transaction uses one slot, and slots are reused.
 *
 *     acquire ──▶ an idle slot of the current session, or a new one ──▶ a transaction ──▶ release
 *
 * A slot belongs to the session that opened it, and its name contains that session's lease ID. When the session is
 * lost, this process cannot decide the transactions in its slots any more. New transactions get new slots.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { isAbsent, putOp } from "../../client/kv/requests.ts";
import type { Session, SessionSource } from "../../client/session/session.ts";
import { TxnBatcher } from "../../client/session/txn-batcher.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { slotName, transactionName } from "../names.ts";
import type { TransactionName } from "../participant.ts";
import type { TwoPhaseCoordinatorState } from "../protocol/two-phase/contract.ts";
import { AbortLog } from "./abort-log.ts";
import type { CoordinatorId } from "./coordinator-id.ts";
import { MARKERS, ownerKey, type SlotRecord, slotKey } from "./records.ts";
import { SlotLog } from "./slot-log.ts";
import { machineOf, type RunningSlot } from "./two-phase-run.ts";

/** The slots that belong to one session. */
export interface SessionSlots {
  readonly session: Session;
  readonly batcher: TxnBatcher;
  readonly realm: string;
  readonly idle: Slot[];
  lastSlotNumber: number;
}

/** One slot of this process. */
export class Slot implements RunningSlot {
  readonly id: string;
  readonly pool: SessionSlots;
  readonly log: SlotLog;
  readonly aborts: AbortLog;
  state: TwoPhaseCoordinatorState;
  broken = false;

  constructor(store: Store, pool: SessionSlots, id: string, aborts: AbortLog) {
    this.aborts = aborts;
    this.pool = pool;
    this.id = id;
    const machine = machineOf(1);
    const record: SlotRecord = { owner: ownerOf(pool.session), durable: machine.blank, about: null, committed: 0 };
    this.log = new SlotLog(store, pool.batcher, slotKey(id), record);
    this.state = machine.recover(machine.blank, store.clock.now()).state;
  }

  /** The name of the next transaction that runs in this slot. */
  get nextName(): TransactionName {
    return transactionName({ realm: this.pool.realm, slot: this.id, epoch: this.state.used + 1 });
  }
}

/** Maximum number of idle slots to keep. Further slots are deleted on release. */
const MAX_IDLE_SLOTS = 64;
/** Maximum number of store transactions in flight. Each can carry the decisions of many slots. */
const MAX_CONCURRENT_WRITES = 2;

function ownerOf({ id }: Session): string {
  return id.toString(16);
}

export class Slots {
  readonly aborts: AbortLog;
  readonly #store: Store;
  readonly #sessions: SessionSource;
  readonly #realm: CoordinatorId;
  #pool: SessionSlots | null = null;
  #opening: { readonly session: Session; readonly pool: Promise<SessionSlots> } | null = null;

  constructor(store: Store, sessions: SessionSource, realm: CoordinatorId) {
    this.#store = store;
    this.#sessions = sessions;
    this.#realm = realm;
    this.aborts = new AbortLog(store);
  }

  /**
   * Returns true if `lease` belongs to this process's live session, which means that this process can still decide the
   * transactions in that session's slots.
   */
  owns(lease: string): boolean {
    return this.#pool !== null && this.#pool.session.check() && ownerOf(this.#pool.session) === lease;
  }

  async acquire(call: CallOptions): Promise<Slot> {
    const pool = await this.#current(call);
    const idle = pool.idle.pop();
    if (idle !== undefined) return idle;
    pool.lastSlotNumber += 1;
    return new Slot(this.#store, pool, slotName(pool.session.id, pool.lastSlotNumber), this.aborts);
  }

  release(slot: Slot): void {
    const { pool } = slot;
    if (!pool.session.check()) return;
    if (slot.broken || pool.idle.length >= MAX_IDLE_SLOTS) void slot.log.discard();
    else pool.idle.push(slot);
  }

  /** Returns the slots of the current session, and initializes them on the session's first use. */
  async #current(call: CallOptions): Promise<SessionSlots> {
    const session = await this.#sessions.current(call);
    if (this.#pool?.session === session) return this.#pool;
    if (this.#opening?.session !== session) this.#opening = { session, pool: this.#open(session) };
    const { pool } = this.#opening;
    this.#pool = await pool.catch((error: unknown) => {
      this.#opening = null;
      throw error;
    });
    return this.#pool;
  }

  /**
   * Creates the owner key before any slot exists, so that recovery never mistakes this session's slots for abandoned
   * ones.
   */
  async #open(session: Session): Promise<SessionSlots> {
    const realm = await this.#realm.refresh();
    const batcher = new TxnBatcher(this.#store, session, MARKERS, MAX_CONCURRENT_WRITES);
    const owner = ownerKey(ownerOf(session));
    const since = byteStringOfText(String(Math.round(this.#store.clock.wallClock())));
    const success = [putOp(owner, since, session.id)];
    await batcher.add({ request: { compare: [isAbsent(owner)], success, failure: [] } });
    return { session, batcher, realm, idle: [], lastSlotNumber: 0 };
  }

  /** Deletes the keys of the idle slots, so that a clean shutdown does not leave them behind. */
  async close(): Promise<void> {
    const pool = this.#pool;
    if (pool === null || !pool.session.check()) return;
    await Promise.all(pool.idle.splice(0).map((slot) => slot.log.discard()));
  }
}
