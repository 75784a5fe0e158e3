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
import { Combiner } from "../../session/txn-batcher.ts";
import { slotName, transactionName } from "../names.ts";
import type { TransactionName } from "../participant.ts";
import type { TwoPhaseCoordinatorState } from "../protocol/two-phase/contract.ts";
import { AbortLog } from "./abort-log.ts";
import type { Realm } from "./coordinator-id.ts";
import { MARKS, ownerKey, type SlotRecord, slotKey } from "./records.ts";
import { SlotLog } from "./slot-log.ts";
import { machineOf, type RunningSlot } from "./two-phase-run.ts";

/** A session's slots. */
export interface Home {
  readonly session: Session;
  readonly combiner: Combiner;
  readonly realm: string;
  readonly idle: Slot[];
  numbers: number;
}

/** One slot of this process. */
export class Slot implements RunningSlot {
  readonly id: string;
  readonly home: Home;
  readonly log: SlotLog;
  readonly aborts: AbortLog;
  state: TwoPhaseCoordinatorState;
  broken = false;

  constructor(store: Store, home: Home, id: string, aborts: AbortLog) {
    this.aborts = aborts;
    this.home = home;
    this.id = id;
    const machine = machineOf(1);
    const record: SlotRecord = { owner: ownerOf(home.session), durable: machine.blank, about: null, committed: 0 };
    this.log = new SlotLog(store, home.combiner, slotKey(id), record);
    this.state = machine.recover(machine.blank, store.clock.now()).state;
  }

  /** Of the transaction that is run in it next. */
  get nextName(): TransactionName {
    return transactionName({ realm: this.home.realm, slot: this.id, epoch: this.state.used + 1 });
  }
}

/** Idle ones that are kept; more are deleted. */
const MOST_IDLE = 64;
/** Transactions of the store that are under way at once, each with the decisions of many slots. */
const WRITES_AT_ONCE = 2;

function ownerOf({ id }: Session): string {
  return id.toString(16);
}

export class Slots {
  readonly aborts: AbortLog;
  readonly #store: Store;
  readonly #sessions: SessionSource;
  readonly #realm: Realm;
  #home: Home | null = null;
  #opening: { readonly session: Session; readonly home: Promise<Home> } | null = null;

  constructor(store: Store, sessions: SessionSource, realm: Realm) {
    this.#store = store;
    this.#sessions = sessions;
    this.#realm = realm;
    this.aborts = new AbortLog(store);
  }

  /** Whether slots of this lease are this process's, and can be decided in. */
  owns(lease: string): boolean {
    return this.#home !== null && this.#home.session.check() && ownerOf(this.#home.session) === lease;
  }

  async acquire(call: CallOptions): Promise<Slot> {
    const home = await this.#current(call);
    const idle = home.idle.pop();
    if (idle !== undefined) return idle;
    home.numbers += 1;
    return new Slot(this.#store, home, slotName(home.session.id, home.numbers), this.aborts);
  }

  release(slot: Slot): void {
    const { home } = slot;
    if (!home.session.check()) return;
    if (slot.broken || home.idle.length >= MOST_IDLE) void slot.log.discard();
    else home.idle.push(slot);
  }

  /** The session's, opened if there is none that lives: also for who only finishes what others have left. */
  async #current(call: CallOptions): Promise<Home> {
    const session = await this.#sessions.current(call);
    if (this.#home?.session === session) return this.#home;
    if (this.#opening?.session !== session) this.#opening = { session, home: this.#open(session) };
    const { home } = this.#opening;
    this.#home = await home.catch((error: unknown) => {
      this.#opening = null;
      throw error;
    });
    return this.#home;
  }

  /** Says that it lives, before there is anything that others could take over. */
  async #open(session: Session): Promise<Home> {
    const realm = await this.#realm.make();
    const combiner = new Combiner(this.#store, session, MARKS, WRITES_AT_ONCE);
    const owner = ownerKey(ownerOf(session));
    const since = byteStringOfText(String(Math.round(this.#store.clock.wallClock())));
    const success = [putOp(owner, since, session.id)];
    await combiner.add({ request: { compare: [isAbsent(owner)], success, failure: [] } });
    return { session, combiner, realm, idle: [], numbers: 0 };
  }

  /** Nothing is left behind by who closes in peace. */
  async close(): Promise<void> {
    const home = this.#home;
    if (home === null || !home.session.check()) return;
    await Promise.all(home.idle.splice(0).map((slot) => slot.log.discard()));
  }
}
