/**
 * Builds queue and task histories for checker tests: the events that clients observed, and a reference history whose
 * writes the test controls.
 */

import { ORDERED_ID_LENGTH } from "../../../../../client/kv/ordered-ids.ts";
import type { KeyValue, WatchEvent } from "../../../../../shared/wire/kv.ts";
import type { CommittedChange, EventTime, ReferenceHistory } from "../../../history.ts";
import type { DeliveryRecord, Send, TaskRun, WorkHistory } from "../../../work/history.ts";

/** A key and its new value. A null value deletes the key. */
export type Write = readonly [key: string, value: string | null];

/** The key prefix of the queue in every test history. All messages are in partition 00. */
const QUEUE = "queue/mail//";

export class WorkHistoryBuilder {
  readonly changes: CommittedChange[] = [];
  readonly history: { -readonly [K in keyof WorkHistory]: WorkHistory[K] extends readonly (infer T)[] ? T[] : number } =
    {
      holdings: [],
      sends: [],
      deliveries: [],
      submissions: [],
      debounced: [],
      transactional: [],
      purges: [],
      runs: [],
      ends: [],
      cancellations: [],
      schedules: [],
      attempts: 3,
    };
  #now = 0;

  get reference(): ReferenceHistory {
    return { changes: this.changes, leases: [], compactions: [] };
  }

  timestamp(): EventTime {
    this.#now += 1;
    return { at: this.#now, order: this.#now };
  }

  /** Returns the message ID of the message with this number. */
  static messageId(number: number): string {
    return `${number}`.padStart(ORDERED_ID_LENGTH, "0");
  }

  static messageKey(number: number): string {
    return `${QUEUE}m/00/5/${WorkHistoryBuilder.messageId(number)}`;
  }

  static claimKey(number: number): string {
    return `${QUEUE}c/00/${WorkHistoryBuilder.messageId(number)}`;
  }

  /** Returns the key that stores a message in the message group `key`. */
  static groupKey(key: string, number: number): string {
    return `${QUEUE}k/00/${key}/${WorkHistoryBuilder.messageId(number)}.${WorkHistoryBuilder.messageId(number)}`;
  }

  /** Commits the writes as one transaction and returns its revision. */
  commit(...writes: readonly Write[]): number {
    const revision = this.changes.length + 2;
    const events = writes.map(([key, value]): WatchEvent => {
      const kv: KeyValue = {
        key,
        value: value ?? "",
        createRevision: revision,
        modRevision: revision,
        version: 1,
        lease: 0n,
      };
      return { type: value === null ? "delete" : "put", kv, prevKv: null };
    });
    this.changes.push({ revision, events, index: revision, committed: this.timestamp(), revokedLease: null });
    return revision;
  }

  /** Stores a message and records its send, which is acknowledged by default. */
  send(overrides: Partial<Send> = {}): Send {
    const number = this.history.sends.length;
    const invoked = this.timestamp();
    const key = overrides.key ?? null;
    this.commit([
      key === null ? WorkHistoryBuilder.messageKey(number) : WorkHistoryBuilder.groupKey(key, number),
      `{}\n${number}`,
    ]);
    return this.recordSend({ invoked, token: WorkHistoryBuilder.messageId(number), ...overrides });
  }

  /** Records a send and its reported outcome, without storing a message. */
  recordSend(overrides: Partial<Send>): Send {
    const send: Send = {
      queue: "mail",
      number: this.history.sends.length,
      program: "p0.1",
      key: null,
      id: null,
      isDelayed: false,
      invoked: this.timestamp(),
      returned: this.timestamp(),
      outcome: "acknowledged",
      token: null,
      isDuplicate: false,
      ...overrides,
    };
    this.history.sends.push(send);
    return send;
  }

  /** Records a delivery. Commits a claim first, unless `overrides.fence` is set. */
  deliver({ number, key }: Send, overrides: Partial<DeliveryRecord> = {}): DeliveryRecord {
    const claim = key === null ? WorkHistoryBuilder.claimKey(number) : `${QUEUE}c/00/@${key}`;
    const count = `${QUEUE}a/${WorkHistoryBuilder.messageId(number)}`;
    const fence = overrides.fence ?? this.commit([claim, "p1.1"], [count, `${overrides.attempt ?? 1}`]);
    const delivery: DeliveryRecord = {
      queue: "mail",
      index: this.history.deliveries.length,
      number,
      token: WorkHistoryBuilder.messageId(number),
      key,
      program: "p1.1",
      attempt: 1,
      fence,
      at: this.timestamp(),
      settling: null,
      settled: null,
      action: null,
      outcome: "in flight",
      ...overrides,
    };
    this.history.deliveries.push(delivery);
    return delivery;
  }

  /** Commits the acknowledgement of a delivery and records it as successful. */
  acknowledge(delivery: DeliveryRecord, ...more: readonly Write[]): void {
    const { index, number, key } = delivery;
    const message = key === null ? WorkHistoryBuilder.messageKey(number) : WorkHistoryBuilder.groupKey(key, number);
    delivery.action = "ack";
    delivery.settling = this.timestamp();
    this.commit(
      [message, null],
      [WorkHistoryBuilder.claimKey(number), null],
      [`done/mail/${index}`, `${index}`],
      ...more,
    );
    delivery.settled = this.timestamp();
    delivery.outcome = "acknowledged";
  }

  /** Claims task `t0`, whose message has number 0, and records an attempt. */
  startRun(overrides: Partial<TaskRun> = {}): TaskRun {
    const run: TaskRun = {
      type: "job",
      id: "t0",
      index: this.history.runs.length,
      program: "p1.1",
      attempt: 1,
      fence: this.commit([`task/job//c/00/${WorkHistoryBuilder.messageId(0)}`, "p1.1"]),
      began: this.timestamp(),
      debounced: null,
      from: 0,
      checkpoints: [],
      ...overrides,
    };
    this.history.runs.push(run);
    return run;
  }

  /** Submits task `t0`. */
  submit(): void {
    this.commit(["task/job//t/t0", JSON.stringify({ state: "open", token: WorkHistoryBuilder.messageId(0) })]);
  }
}
