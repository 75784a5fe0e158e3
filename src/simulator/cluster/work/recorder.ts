/** Records the queue, task and schedule events that clients observe, in the run's total order. */
import type { Delivery } from "../../../work/queue/delivery/delivery.ts";
import type { Sent } from "../../../work/queue/send/sender.ts";
import type { TaskContext } from "../../../work/tasks/store/task-context.ts";
import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type { EventTime } from "../history.ts";
import type { Holding, WriteOutcome } from "../recipes/history.ts";
import { HoldingRecorder } from "../recipes/holdings.ts";
import type {
  Cancellation,
  DebouncedSubmission,
  DeliveryRecord,
  GroupCount,
  Purge,
  ReportedOutcome,
  SchedulePut,
  Send,
  Submission,
  TaskCheckpoint,
  TaskRun,
  TransactionalSubmission,
  UniqueSubmission,
  WorkHistory,
} from "./history.ts";
import { PoisonItems } from "./poison-items.ts";

/** The body of a simulated message. */
export interface Message {
  readonly number: number;
  readonly ballast: string;
}

/** The checkpoint state of a simulated task. */
export interface TaskState {
  readonly step: number;
  /** The index of the run that wrote the checkpoint. */
  readonly run: number;
}

export class WorkRecorder extends HoldingRecorder implements WorkHistory {
  readonly sends: Send[] = [];
  readonly deliveries: DeliveryRecord[] = [];
  readonly submissions: Submission[] = [];
  readonly debounced: DebouncedSubmission[] = [];
  readonly transactional: TransactionalSubmission[] = [];
  readonly unique: UniqueSubmission[] = [];
  readonly groupCounts: GroupCount[] = [];
  readonly purges: Purge[] = [];
  readonly runs: TaskRun[] = [];
  readonly ends: ReportedOutcome[] = [];
  readonly cancellations: Cancellation[] = [];
  readonly schedules: SchedulePut[] = [];
  readonly poisonItems: PoisonItems = new PoisonItems();
  readonly attempts: number;

  constructor(timestamp: () => EventTime, attempts: number) {
    super(timestamp);
    this.attempts = attempts;
  }

  send(incarnation: ClientIncarnation, queue: string, options: Pick<Send, "key" | "id" | "isDelayed">): Send {
    const send: Send = {
      queue,
      number: this.sends.length,
      program: incarnation.name,
      ...options,
      invoked: this.timestamp(),
      returned: null,
      outcome: "in flight",
      token: null,
      isDuplicate: false,
    };
    this.sends.push(send);
    return send;
  }

  sent(send: Send, { messageId: token, duplicate }: Sent): void {
    Object.assign(send, { outcome: "acknowledged", returned: this.timestamp(), token, isDuplicate: duplicate });
  }

  /** Records a delivery. Returns the consumer's hold and the delivery record. */
  delivered(
    incarnation: ClientIncarnation,
    queue: string,
    delivery: Delivery<Message>,
  ): { holding: Holding; record: DeliveryRecord } {
    const { messageId: token, key, attempt, fence, value, condition } = delivery;
    const mode = { waitQueue: null, weight: 1, limit: 1, shares: false, ordered: false };
    const resource = key === null ? `message ${token} of ${queue}` : `group ${key} of ${queue}`;
    const held = {
      key: condition.key,
      fence,
      signal: delivery.signal,
      get held() {
        return delivery.held;
      },
    };
    const holding = this.granted(incarnation, held, { resource, ...mode });
    const record: DeliveryRecord = {
      queue,
      index: this.deliveries.length,
      number: value.number,
      token,
      key,
      program: incarnation.name,
      attempt,
      fence: Number(fence),
      at: holding.granted,
      settling: null,
      settled: null,
      action: null,
      outcome: "in flight",
    };
    this.deliveries.push(record);
    return { holding, record };
  }

  /** Records that a consumer is about to ack, reject or retry a message, which ends its hold. */
  settling(
    incarnation: ClientIncarnation,
    holding: Holding,
    record: DeliveryRecord,
    action: NonNullable<DeliveryRecord["action"]>,
  ): void {
    this.released(incarnation, holding);
    record.action = action;
    record.settling = this.timestamp();
  }

  settled(record: DeliveryRecord, outcome: WriteOutcome): void {
    record.settled = this.timestamp();
    record.outcome = outcome;
  }

  /** Returns an estimate of the number of messages in a queue. */
  backlog(queue: string): number {
    const sent = this.sends.filter((send) => send.queue === queue && send.outcome !== "refused" && !send.isDuplicate);
    const gone = this.deliveries.filter(
      (delivery) => delivery.queue === queue && delivery.action !== "retry" && delivery.outcome === "acknowledged",
    );
    return sent.length - gone.length;
  }

  submit(incarnation: ClientIncarnation, type: string, id: string): Submission {
    const submission: Submission = {
      type,
      id,
      program: incarnation.name,
      invoked: this.timestamp(),
      returned: null,
      outcome: "in flight",
      isDuplicate: false,
    };
    this.submissions.push(submission);
    return submission;
  }

  /** Records the start of a task attempt. */
  began(
    incarnation: ClientIncarnation,
    type: string,
    { id, attempt, fence, state }: Pick<TaskContext<TaskState>, "id" | "attempt" | "fence" | "state">,
    debounced: number | null = null,
  ): TaskRun {
    const run: TaskRun = {
      type,
      id,
      index: this.runs.length,
      program: incarnation.name,
      attempt,
      fence: Number(fence),
      began: this.timestamp(),
      debounced,
      from: state?.step ?? 0,
      checkpoints: [],
    };
    this.runs.push(run);
    return run;
  }

  checkpoint(run: TaskRun, step: number): TaskCheckpoint {
    const checkpoint: TaskCheckpoint = { step, returned: null, outcome: "in flight" };
    run.checkpoints.push(checkpoint);
    return checkpoint;
  }

  /** Records the outcome of a send, submission or checkpoint. */
  finished(call: { returned: EventTime | null; outcome: WriteOutcome }, outcome: WriteOutcome): void {
    call.returned = this.timestamp();
    call.outcome = outcome;
  }
}
