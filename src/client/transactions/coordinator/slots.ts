/**
 * The slots of this process: as many as transactions are under way, each used again and again.
 *
 *     acquire ──▶ an idle one of the present session, or a new one ──▶ a transaction ──▶ release
 *
 * A slot belongs to the session under which it was opened, and its name says so. A session that was lost takes its slots
 * with it: transactions under way in them can't be decided any more by this process, and new ones get new slots.
 */

import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { isAbsent, putOp } from "../../kv/requests.ts";
import type { Session, SessionSource } from "../../session/session.ts";
import { TxnBatcher } from "../../session/txn-batcher.ts";
import { slotName, transactionName } from "../names.ts";
import type { TransactionName } from "../participant.ts";
import type { TwoPhaseCoordinatorState } from "../protocol/two-phase/contract.ts";
import { AbortLog } from "./abort-log.ts";
import type { CoordinatorId } from "./coordinator-id.ts";
import { MARKERS, ownerKey, type SlotRecord, slotKey } from "./records.ts";
import { SlotLog } from "./slot-log.ts";
import { machineOf, type RunningSlot } from "./two-phase-run.ts";

/** A session's slots. */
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

  /** Of the transaction that is run in it next. */
  get nextName(): TransactionName {
    return transactionName({ realm: this.pool.realm, slot: this.id, epoch: this.state.used + 1 });
  }
}

/** Idle ones that are kept; more are deleted. */
const MAX_IDLE_SLOTS = 64;
/** Transactions of the store that are under way at once, each with the decisions of many slots. */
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

  /** Whether slots of this lease are this process's, and can be decided in. */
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

  /** The session's, opened if there is none that lives: also for who only finishes what others have left. */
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

  /** Says that it lives, before there is anything that others could take over. */
  async #open(session: Session): Promise<SessionSlots> {
    const realm = await this.#realm.getOrCreate();
    const batcher = new TxnBatcher(this.#store, session, MARKERS, MAX_CONCURRENT_WRITES);
    const owner = ownerKey(ownerOf(session));
    const since = byteStringOfText(String(Math.round(this.#store.clock.wallClock())));
    const success = [putOp(owner, since, session.id)];
    await batcher.add({ request: { compare: [isAbsent(owner)], success, failure: [] } });
    return { session, batcher, realm, idle: [], lastSlotNumber: 0 };
  }

  /** Nothing is left behind by who closes in peace. */
  async close(): Promise<void> {
    const pool = this.#pool;
    if (pool === null || !pool.session.check()) return;
    await Promise.all(pool.idle.splice(0).map((slot) => slot.log.discard()));
  }
}
