/** Writes down what programs see of queues, tasks and schedules, in the sequence of all that happens. */
import type { Delivery } from "../../../client/work/queue/delivery.ts";
import type { Sent } from "../../../client/work/queue/sender.ts";
import type { TaskContext } from "../../../client/work/tasks/attempt.ts";
import type { ProgramLife } from "../client-processes/client-process.ts";
import type { Moment } from "../history.ts";
import type { Fate, Holding } from "../recipes/history.ts";
import { HoldingRecorder } from "../recipes/holdings.ts";
import type {
  Cancellation,
  Given,
  SchedulePut,
  Send,
  Submission,
  TaskCheckpoint,
  TaskRun,
  ToldEnd,
  WorkHistory,
} from "./history.ts";

/** What a message of the simulator says. */
export interface Message {
  readonly number: number;
  readonly ballast: string;
}

/** What a task of the simulator keeps. */
export interface TaskState {
  readonly step: number;
  /** The attempt that says it. */
  readonly run: number;
}

export class WorkRecorder extends HoldingRecorder implements WorkHistory {
  readonly sends: Send[] = [];
  readonly given: Given[] = [];
  readonly submissions: Submission[] = [];
  readonly runs: TaskRun[] = [];
  readonly ends: ToldEnd[] = [];
  readonly cancellations: Cancellation[] = [];
  readonly schedules: SchedulePut[] = [];
  readonly attempts: number;

  constructor(moment: () => Moment, attempts: number) {
    super(moment);
    this.attempts = attempts;
  }

  send(life: ProgramLife, queue: string, how: Pick<Send, "key" | "id" | "isDelayed">): Send {
    const send: Send = {
      queue,
      number: this.sends.length,
      program: life.name,
      ...how,
      invoked: this.moment(),
      returned: null,
      fate: "under way",
      token: null,
      isDuplicate: false,
    };
    this.sends.push(send);
    return send;
  }

  sent(send: Send, { token, duplicate }: Sent): void {
    Object.assign(send, { fate: "acknowledged", returned: this.moment(), token, isDuplicate: duplicate });
  }

  /** A consumer is given a message; what it holds, and the record of it. */
  delivered(life: ProgramLife, queue: string, delivery: Delivery<Message>): { holding: Holding; given: Given } {
    const { token, key, attempt, fence, value, condition } = delivery;
    const manner = { line: null, weight: 1, limit: 1, shares: false, ordered: false };
    const resource = key === null ? `message ${token} of ${queue}` : `line ${key} of ${queue}`;
    const held = {
      key: condition.key,
      fence,
      signal: delivery.signal,
      get held() {
        return delivery.held;
      },
    };
    const holding = this.granted(life, held, { resource, ...manner });
    const given: Given = {
      queue,
      index: this.given.length,
      number: value.number,
      token,
      key,
      program: life.name,
      attempt,
      fence: Number(fence),
      at: holding.granted,
      settling: null,
      settled: null,
      how: null,
      fate: "under way",
    };
    this.given.push(given);
    return { holding, given };
  }

  /** A consumer says what becomes of what it was given: it holds it no longer. */
  settling(life: ProgramLife, holding: Holding, given: Given, how: NonNullable<Given["how"]>): void {
    this.givenUp(life, holding);
    given.how = how;
    given.settling = this.moment();
  }

  settled(given: Given, fate: Fate): void {
    given.settled = this.moment();
    given.fate = fate;
  }

  /** Messages of a queue that may be there, about. */
  backlog(queue: string): number {
    const sent = this.sends.filter((one) => one.queue === queue && one.fate !== "refused" && !one.isDuplicate);
    const gone = this.given.filter((one) => one.queue === queue && one.how !== "retry" && one.fate === "acknowledged");
    return sent.length - gone.length;
  }

  submit(life: ProgramLife, type: string, id: string): Submission {
    const submission: Submission = {
      type,
      id,
      program: life.name,
      invoked: this.moment(),
      returned: null,
      fate: "under way",
      isDuplicate: false,
    };
    this.submissions.push(submission);
    return submission;
  }

  /** An attempt at a task begins. */
  began(life: ProgramLife, type: string, { id, attempt, fence, state }: TaskContext<TaskState>): TaskRun {
    const run: TaskRun = {
      type,
      id,
      index: this.runs.length,
      program: life.name,
      attempt,
      fence: Number(fence),
      began: this.moment(),
      from: state?.step ?? 0,
      checkpoints: [],
    };
    this.runs.push(run);
    return run;
  }

  checkpoint(run: TaskRun, step: number): TaskCheckpoint {
    const checkpoint: TaskCheckpoint = { step, returned: null, fate: "under way" };
    run.checkpoints.push(checkpoint);
    return checkpoint;
  }

  /** What began is over. */
  over(what: { returned: Moment | null; fate: Fate }, fate: Fate): void {
    what.returned = this.moment();
    what.fate = fate;
  }
}
