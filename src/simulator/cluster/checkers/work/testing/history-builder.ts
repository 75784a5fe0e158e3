/** Stories of queues and tasks by hand: what programs saw, beside a log in which keys come and go when the test says so. */

import { TOKEN_LENGTH } from "../../../../../client/kv/ordered-ids.ts";
import type { KeyValue, WatchEvent } from "../../../../../shared/wire/kv.ts";
import type { Moment, TrueChange, Truth } from "../../../history.ts";
import type { Given, Send, TaskRun, WorkHistory } from "../../../work/history.ts";

/** A key and its value; null: it is deleted. */
export type Write = readonly [key: string, value: string | null];

/** The queue of all stories, without lanes that matter. */
const QUEUE = "queue/mail//";

export class WorkStory {
  readonly changes: TrueChange[] = [];
  readonly history: { -readonly [K in keyof WorkHistory]: WorkHistory[K] extends readonly (infer T)[] ? T[] : number } =
    {
      holdings: [],
      sends: [],
      given: [],
      submissions: [],
      runs: [],
      ends: [],
      cancellations: [],
      schedules: [],
      attempts: 3,
    };
  #now = 0;

  get truth(): Truth {
    return { changes: this.changes, leases: [], compactions: [] };
  }

  moment(): Moment {
    this.#now += 1;
    return { at: this.#now, order: this.#now };
  }

  /** The name of a message. */
  static token(number: number): string {
    return `${number}`.padStart(TOKEN_LENGTH, "0");
  }

  static message(number: number): string {
    return `${QUEUE}m/00/5/${WorkStory.token(number)}`;
  }

  static claim(number: number): string {
    return `${QUEUE}c/00/${WorkStory.token(number)}`;
  }

  /** Place of a message in the line of a key. */
  static inLine(key: string, number: number): string {
    return `${QUEUE}k/00/${key}/${WorkStory.token(number)}.${WorkStory.token(number)}`;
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
  sent(given: Partial<Send> = {}): Send {
    const number = this.history.sends.length;
    const invoked = this.moment();
    const key = given.key ?? null;
    this.commit([key === null ? WorkStory.message(number) : WorkStory.inLine(key, number), `{}\n${number}`]);
    return this.told({ invoked, token: WorkStory.token(number), ...given });
  }

  /** What a sender was told, whatever there is. */
  told(given: Partial<Send>): Send {
    const send: Send = {
      queue: "mail",
      number: this.history.sends.length,
      program: "p0.1",
      key: null,
      id: null,
      isDelayed: false,
      invoked: this.moment(),
      returned: this.moment(),
      fate: "acknowledged",
      token: null,
      isDuplicate: false,
      ...given,
    };
    this.history.sends.push(send);
    return send;
  }

  /** A message is claimed, or was with this fence, and delivered. */
  given({ number, key }: Send, given: Partial<Given> = {}): Given {
    const claim = key === null ? WorkStory.claim(number) : `${QUEUE}c/00/@${key}`;
    const fence = given.fence ?? this.commit([claim, "p1.1"]);
    const one: Given = {
      queue: "mail",
      index: this.history.given.length,
      number,
      token: WorkStory.token(number),
      key,
      program: "p1.1",
      attempt: 1,
      fence,
      at: this.moment(),
      settling: null,
      settled: null,
      how: null,
      fate: "under way",
      ...given,
    };
    this.history.given.push(one);
    return one;
  }

  /** It is acknowledged, as its consumer is told. */
  acknowledged(one: Given, ...more: readonly Write[]): void {
    const { index, number, key } = one;
    const message = key === null ? WorkStory.message(number) : WorkStory.inLine(key, number);
    one.how = "ack";
    one.settling = this.moment();
    this.commit([message, null], [WorkStory.claim(number), null], [`done/mail/${index}`, `${index}`], ...more);
    one.settled = this.moment();
    one.fate = "acknowledged";
  }

  /** An attempt at the task `t0`, whose message is number 0 of its queue. */
  ran(given: Partial<TaskRun> = {}): TaskRun {
    const run: TaskRun = {
      type: "job",
      id: "t0",
      index: this.history.runs.length,
      program: "p1.1",
      attempt: 1,
      fence: this.commit([`task/job//c/00/${WorkStory.token(0)}`, "p1.1"]),
      began: this.moment(),
      from: 0,
      checkpoints: [],
      ...given,
    };
    this.history.runs.push(run);
    return run;
  }

  /** The task `t0` is submitted. */
  submitted(): void {
    this.commit(["task/job//t/t0", JSON.stringify({ state: "open", token: WorkStory.token(0) })]);
  }
}
