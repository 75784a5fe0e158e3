/** The dimensions that are an operator's calls on one task or one worker. */
import type {
  QuorateError,
  TaskCountOptions,
  TaskHandle,
  TaskRetryOptions,
  TaskRewindOptions,
} from "../../../../src/index.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import { MARKS } from "./features.ts";
import { except, type Kind, type Operator, UNFINISHED } from "./operator.ts";

/** Returns a truthy value if it has had an effect, and so counts as reached. */
export type Call = (operator: Operator) => Promise<unknown>;

const ENDED = ["TASK_FINISHED", "TASK_FAILED", "TASK_CANCELLED", "TASK_UNKNOWN"];
const OPEN = { state: UNFINISHED };
const STARTED = { state: UNFINISHED, step: "first" };
const FAILED = { state: "failed", step: "first" } as const;
const SHORT = { isShort: true };
const BROKEN = { isBroken: true };
const DELAYED = { isShort: true, options: { delayMs: 5_000 } };

function on(
  filter: TaskCountOptions,
  kind: Kind,
  act: (task: TaskHandle<string>, operator: Operator) => Promise<unknown>,
): Call {
  return async (operator) => {
    const task = await operator.find(filter, kind);
    operator.trial.note(`on ${task?.id}`);
    return task && (await act(task, operator).catch(except("TASK_UNKNOWN", "QUEUE_FULL")));
  };
}

/** Selects a step, and allows what follows it to repeat once if `act` returns true. */
async function repeatFrom(
  task: TaskHandle<string>,
  operator: Operator,
  act: (from: string) => Promise<boolean>,
): Promise<boolean> {
  const from = (await task.step("second")) ? pick(operator.random, MARKS) : "first";
  operator.repair(task);
  // The task may have continued meanwhile.
  const repeats = await act(from).catch((error: QuorateError) =>
    error.message.includes("has no step") ? false : refused(error),
  );
  for (const { history, repeatsFrom } of repeats ? operator.familiesOf(task) : []) {
    repeatsFrom.push(history.program.script.find((each) => "name" in each && each.name === from)?.label ?? 0);
  }
  operator.trial.note(`from ${from}`);
  return repeats;
}

/** Accepts the refusal of a retry only if it names the way out. */
export function refused(error: QuorateError): false {
  const wayOut = /(retry|rewind)\(\{|is still failed.* first use retry\(\)|its unique key.*\. (Retry|Submit) it/;
  if (!wayOut.test(error.message)) throw error;
  return false;
}

export function rewind(
  task: TaskHandle<string>,
  operator: Operator,
  options: Partial<TaskRewindOptions> = {},
  checksDryRun = false,
): Promise<boolean> {
  return repeatFrom(task, operator, async (from) => {
    const call = { from, messages: "keep", ...options } as const;
    const checked = checksDryRun && { expected: await task.rewind({ ...call, dryRun: true }) };
    const { fenced } = operator.fleet.limits;
    fenced.add(task.id);
    const { outcome } = await task
      .rewind({ ...call, ...checked })
      .catch((error: QuorateError) =>
        /check a new dry run/.test(error.message) ? { outcome: "refused" } : Promise.reject(error),
      )
      .finally(() => fenced.delete(task.id));
    if (call.id && outcome === "rewound" && (await task.rewind(call)).outcome === "rewound")
      operator.trial.report("once: a rewind's ID was used twice", task.id);
    return outcome === "rewound";
  });
}

export function retry(task: TaskHandle<string>, operator: Operator, options?: TaskRetryOptions): Promise<boolean> {
  operator.repair(task);
  return task.retry({ ...operator.checkpointChoice(), ...options }).catch(refused);
}

function remove(task: TaskHandle<string>, { trial }: Operator, state?: "failed"): Promise<boolean> {
  trial.removed.add(task.id);
  return task.remove(state && { state });
}

/** Starts a call that waits for a task. It must end when the task has. */
function follow(wait: (task: TaskHandle<string>) => Promise<unknown>, ...codes: string[]): Call {
  return on(OPEN, SHORT, async (task, operator) => {
    const name = `${String(wait)} on ${task.id}`;
    operator.waiters.add(name);
    void wait(task)
      .catch(except(...ENDED, ...codes))
      .catch((error: Error) => operator.trial.report("calls: a wait was rejected", `${name}: ${error.message}`))
      .finally(() => operator.waiters.delete(name));
    return true;
  });
}

function always(act: (operator: Operator) => unknown): Call {
  return async (operator) => {
    await operator.submit(SHORT);
    await operator.client.sleep(operator.random.below(30));
    await act(operator);
    return true;
  };
}

export const CALLS: Record<string, Call> = {
  "TaskHandle.cancel": on(OPEN, {}, (task) => task.cancel()),
  "TaskCancelOptions.allDescendants": on(STARTED, {}, (task) => task.cancel({ allDescendants: true })),
  "TaskCancelOptions.keepSteps": on(FAILED, BROKEN, (task) => task.cancel({ keepSteps: true })),
  "TaskRetryOptions.keepSteps": on(FAILED, BROKEN, (task, operator) => retry(task, operator, { keepSteps: true })),
  "TaskHandle.retry": on({ state: "failed" }, BROKEN, retry),
  "TaskRetryOptions.from": on(FAILED, BROKEN, (task, operator) =>
    repeatFrom(task, operator, (from) => task.retry({ from })),
  ),
  "TaskHandle.rewind": on(STARTED, {}, rewind),
  "RewindChoices.messages": on(STARTED, {}, (task, operator) => rewind(task, operator, { messages: "discard" })),
  "RewindChoices.sleeps": on(STARTED, {}, (task, operator) => rewind(task, operator, { sleeps: "keep" })),
  "RewindChoices.id": on(STARTED, {}, (task, operator) => rewind(task, operator, { id: "incident" })),
  "TaskRewindOptions.dryRun": on(STARTED, {}, ({ id }, { observer }) =>
    observer.types.flow.handle(id).rewind({ from: "first", messages: "discard", dryRun: true }),
  ),
  "TaskRewindOptions.expected": on(STARTED, {}, (task, operator) => rewind(task, operator, {}, true)),
  "TaskHandle.wake": on({ stage: "suspended" }, SHORT, (task) => task.wake()),
  "RescheduleOptions.priority": on({ state: ["blocked", "waiting"] }, DELAYED, (task, { random }) =>
    task.reschedule({ priority: random.below(10) }),
  ),
  "RescheduleOptions.delayMs": async (operator) => {
    await operator.submit(DELAYED);
    const tasks = await operator.list({ state: ["blocked", "waiting"] });
    for (const { id } of tasks) operator.trial.hastened.add(id);
    const delayMs = pick(operator.random, [0, 1_500]);
    return (await Promise.all(tasks.map((task) => operator.handle(task).reschedule({ delayMs })))).includes(true);
  },
  "RescheduleOptions.steps": on(
    { stage: "suspended", step: { name: "backoff", state: "waiting" } },
    SHORT,
    (task, { random }) => task.reschedule({ delayMs: pick(random, [0, 1_500]), steps: true }),
  ),
  "TaskHandle.remove": on({ state: ["done", "failed", "cancelled"] }, SHORT, remove),
  "TaskRemoveOptions.state": on({ state: "failed" }, { ...SHORT, ...BROKEN }, (task, operator) =>
    remove(task, operator, "failed"),
  ),
  "TaskHandle.send": on(OPEN, SHORT, (task) => task.send("note", "early").catch(except(...ENDED))),
  "TaskMessageOptions.id": on(OPEN, SHORT, async (task, { trial }) => {
    const sent = await Promise.all([1, 2].map(() => task.send("note", "once", { id: "same" }).catch(except(...ENDED))));
    if (sent.every((each) => each?.duplicate === false)) trial.report("once: a message's ID was used twice", task.id);
    return sent[0];
  }),
  "TaskMessageOptions.start": async (operator) => {
    const { id = "started", ...start } = operator.prepare({ isShort: true, options: operator.plainOptions() });
    const task = operator.client.types.flow.handle(id);
    const sent = await task.send("note", "first", { start }).catch(except("QUEUE_FULL"));
    if (sent) operator.accept(start, task);
    return sent;
  },
  "TaskHandle.result": follow((task) => task.result()),
  "TaskHandle.request": follow((task) => task.request("note?", "question"), "REQUEST_UNANSWERED"),
  "TaskHandle.published": follow((task) => task.published("value", { until: true })),
  "TaskHandle.stream": follow((task) => Array.fromAsync(task.stream("entries"))),
  "TaskHandle.progress": follow((task) => Array.fromAsync(task.progress())),
  "TaskHandle.logs": on({}, SHORT, (task) => task.logs()),
  "TaskWorker.setConcurrency": always(({ fleet, random }) => {
    for (const member of fleet.oldest.members.filter(({ isStopping }) => !isStopping)) {
      const concurrency = pick(random, [1, 5]);
      member.capacity *= Math.max(1, concurrency / member.worker.concurrency);
      member.worker.setConcurrency(concurrency);
    }
  }),
  "TaskWorker.pause": always(async ({ fleet, client }) => {
    const members = fleet.oldest.members.filter(({ isStopping }) => !isStopping);
    await Promise.all(members.map(({ worker }) => worker.pause()));
    await client.sleep(3_000);
    for (const { worker } of members) worker.resume();
  }),
  "TaskWorker.drain": always(({ fleet }) =>
    fleet.replace(({ members }) =>
      Promise.all(members.map(({ worker }) => worker.drain({ timeoutMs: 100 }).catch(except("TIMEOUT")))),
    ),
  ),
  "closed client": always(({ fleet }) => fleet.replace(({ client }) => client.q.close())),
  "killed worker": always(({ fleet }) => fleet.replace()),
  "hot reload": always(({ fleet }) => fleet.reload()),
};
