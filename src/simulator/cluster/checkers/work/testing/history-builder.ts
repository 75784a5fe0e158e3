/** Stories of queues and tasks by hand: what programs saw, beside a log in which keys come and go when the test says so. */

import { TOKEN_LENGTH } from "../../../../../client/kv/ordered-ids.ts";
import type { KeyValue, WatchEvent } from "../../../../../shared/wire/kv.ts";
import type { CommittedChange, EventTime, ReferenceHistory } from "../../../history.ts";
import type { DeliveryRecord, Send, TaskRun, WorkHistory } from "../../../work/history.ts";

/** A key and its value; null: it is deleted. */
export type Write = readonly [key: string, value: string | null];

/** The queue of all stories, without lanes that matter. */
const QUEUE = "queue/mail//";

export class WorkHistoryBuilder {
  readonly changes: CommittedChange[] = [];
  readonly history: { -readonly [K in keyof WorkHistory]: WorkHistory[K] extends readonly (infer T)[] ? T[] : number } =
    {
      holdings: [],
      sends: [],
      deliveries: [],
      submissions: [],
      runs: [],
      ends: [],
      cancellations: [],
      schedules: [],
      attempts: 3,
    };
  #now = 0;

  get truth(): ReferenceHistory {
    return { changes: this.changes, leases: [], compactions: [] };
  }

  moment(): EventTime {
    this.#now += 1;
    return { at: this.#now, order: this.#now };
  }

  /** The name of a message. */
  static messageId(number: number): string {
    return `${number}`.padStart(TOKEN_LENGTH, "0");
  }

  static messageKey(number: number): string {
    return `${QUEUE}m/00/5/${WorkHistoryBuilder.messageId(number)}`;
  }

  static claimKey(number: number): string {
    return `${QUEUE}c/00/${WorkHistoryBuilder.messageId(number)}`;
  }

  /** Place of a message in the line of a key. */
  static groupKey(key: string, number: number): string {
    return `${QUEUE}k/00/${key}/${WorkHistoryBuilder.messageId(number)}.${WorkHistoryBuilder.messageId(number)}`;
  }

  /** One transaction. Returns its revision. */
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
    this.changes.push({ revision, events, index: revision, committed: this.moment(), revokedLease: null });
    return revision;
  }

  /** A send that is acknowledged, whose message is there. */
  send(overrides: Partial<Send> = {}): Send {
    const number = this.history.sends.length;
    const invoked = this.moment();
    const key = overrides.key ?? null;
    this.commit([
      key === null ? WorkHistoryBuilder.messageKey(number) : WorkHistoryBuilder.groupKey(key, number),
      `{}\n${number}`,
    ]);
    return this.recordSend({ invoked, token: WorkHistoryBuilder.messageId(number), ...overrides });
  }

  /** What a sender was told, whatever there is. */
  recordSend(overrides: Partial<Send>): Send {
    const send: Send = {
      queue: "mail",
      number: this.history.sends.length,
      program: "p0.1",
      key: null,
      id: null,
      isDelayed: false,
      invoked: this.moment(),
      returned: this.moment(),
      outcome: "acknowledged",
      token: null,
      isDuplicate: false,
      ...overrides,
    };
    this.history.sends.push(send);
    return send;
  }

  /** A message is claimed, or was with this fence, and delivered. */
  deliver({ number, key }: Send, overrides: Partial<DeliveryRecord> = {}): DeliveryRecord {
    const claim = key === null ? WorkHistoryBuilder.claimKey(number) : `${QUEUE}c/00/@${key}`;
    const fence = overrides.fence ?? this.commit([claim, "p1.1"]);
    const delivery: DeliveryRecord = {
      queue: "mail",
      index: this.history.deliveries.length,
      number,
      token: WorkHistoryBuilder.messageId(number),
      key,
      program: "p1.1",
      attempt: 1,
      fence,
      at: this.moment(),
      settling: null,
      settled: null,
      action: null,
      outcome: "under way",
      ...overrides,
    };
    this.history.deliveries.push(delivery);
    return delivery;
  }

  /** It is acknowledged, as its consumer is told. */
  acknowledge(delivery: DeliveryRecord, ...more: readonly Write[]): void {
    const { index, number, key } = delivery;
    const message = key === null ? WorkHistoryBuilder.messageKey(number) : WorkHistoryBuilder.groupKey(key, number);
    delivery.action = "ack";
    delivery.settling = this.moment();
    this.commit(
      [message, null],
      [WorkHistoryBuilder.claimKey(number), null],
      [`done/mail/${index}`, `${index}`],
      ...more,
    );
    delivery.settled = this.moment();
    delivery.outcome = "acknowledged";
  }

  /** An attempt at the task `t0`, whose message is number 0 of its queue. */
  startRun(overrides: Partial<TaskRun> = {}): TaskRun {
    const run: TaskRun = {
      type: "job",
      id: "t0",
      index: this.history.runs.length,
      program: "p1.1",
      attempt: 1,
      fence: this.commit([`task/job//c/00/${WorkHistoryBuilder.messageId(0)}`, "p1.1"]),
      began: this.moment(),
      from: 0,
      checkpoints: [],
      ...overrides,
    };
    this.history.runs.push(run);
    return run;
  }

  /** The task `t0` is submitted. */
  submit(): void {
    this.commit(["task/job//t/t0", JSON.stringify({ state: "open", token: WorkHistoryBuilder.messageId(0) })]);
  }
}
