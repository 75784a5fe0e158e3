/**
 * For each action of the dashboard: a subject, how a second client changes it, and how the action is requested.
 * `guards.slow.test.ts` runs the requests, and `guards.browser.test.ts` the buttons. No worker runs between the calls, so
 * only the action can write the subject's keys.
 */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import type { ActionName } from "../../../src/dashboard/server/protocol.ts";
import { NonRetryableError, type Quorate, refused, saga } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { type Call, countFailed } from "./fixture.ts";
import { rejectMessages } from "./work-data.ts";

export interface GuardCase {
  readonly route: ActionName;
  /** Creates a subject whose keys contain `name`. */
  readonly arrange: (q: Quorate, name: string, stack: AsyncDisposableStack) => Promise<unknown>;
  readonly interfere: (q: Quorate, name: string, stack: AsyncDisposableStack) => Promise<unknown>;
  /** Reads what the page reads, and returns the action's input. */
  readonly show: (call: Call, name: string) => Promise<object>;
  /** The page's address, with `$` for the name. */
  readonly hash: string;
  /** Fills in the page before the button is pressed. */
  readonly fill?: (page: Page, name: string) => Promise<unknown>;
  readonly button: string;
  /** False if the button acts without a further dialog. */
  readonly asks?: false;
  /** What the page says afterwards; default: that nothing was changed. */
  readonly says?: string;
}

/** Returns the revisions of the keys that contain `name`. */
export async function keysOf(q: Quorate, name: string): Promise<string[]> {
  const { kvs } = await q.store.range(rangeRequest("\0", { rangeEnd: "\0", keysOnly: true }));
  // Registrations and statistics are written in the background, and a wake-up key is only a hint.
  const stored = kvs.filter(({ key }) => key.includes(name) && !/\/\/(?:[do]\/|activity|w\/[\da-f]+$)/.test(key));
  return stored.map(({ key, modRevision }) => `${key} ${modRevision}`);
}

const WAIT = { withinMs: 30_000 };
const HOUR = 3_600_000;
const task = (q: Quorate, type: string) => q.tasks.type(type).handle("1");
const click = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).first().click();

async function runUntil(q: Quorate, type: string, handler, stage: string): Promise<void> {
  await using _worker = q.tasks
    .type(type, { attempts: 1 })
    .work(handler, { replace: true })
    .on("failed", () => undefined);
  await eventually(stage, async () => assert.equal((await task(q, type).status({ details: true })).stage, stage), WAIT);
}

async function order(_input, running): Promise<void> {
  await running.step("reserve", () => 1);
  await running.receive("approval");
  await running.step("charge", () => 2);
  await running.receive("approval");
}

function declined(_input, running): Promise<never> {
  return running.step("charge", () => Promise.reject(new NonRetryableError("declined")));
}

const submit = (q: Quorate, type: string, options = {}) => q.tasks.type(type).submit(null, { id: "1", ...options });

async function shownTask(call: Call, type: string) {
  const { state, asOf } = await call("getTask", { type, id: "1" });
  return { type, id: "1", state, asOf };
}

const FAILED_TASK = {
  arrange: (q, type) => submit(q, type).then(() => runUntil(q, type, declined, "failed")),
  interfere: (q, type) =>
    task(q, type)
      .retry()
      .then(() => runUntil(q, type, declined, "failed")),
  hash: "tasks?type=$",
} satisfies Partial<GuardCase>;

const WAITING_ORDER = {
  arrange: (q, type) => submit(q, type).then(() => runUntil(q, type, order, "suspended")),
  interfere: async (q, type) => {
    await using _worker = q.tasks.type(type).work(order, { replace: true });
    await task(q, type).send("approval");
    const hasMovedOn = async () => {
      const { stage, steps } = await task(q, type).status({ details: true });
      assert.deepEqual([stage, steps.length], ["suspended", 4]);
    };
    await eventually("the second wait", hasMovedOn, WAIT);
  },
  hash: "tasks?type=$&id=1",
} satisfies Partial<GuardCase>;

const REWIND = {
  ...WAITING_ORDER,
  route: "rewindTask",
  show: async (call, type) => {
    const input = {
      type,
      id: "1",
      kind: "step",
      name: "reserve",
      occurrence: 1,
      messages: "discard",
      rewindId: "r",
    } as const;
    return { ...input, ...(await call("previewRewind", input)) };
  },
  fill: async (page) => {
    await click(page, "Rewind to here");
    await page.getByText("Steps that repeat").waitFor();
    await page.getByLabel("Discard them").check();
  },
  button: "Rewind",
  asks: false,
} satisfies GuardCase;

const DEAD_LETTER = {
  arrange: (q, name) =>
    q
      .queue(name)
      .send("x")
      .then(() => rejectMessages(q.queue(name).consumer(), 1, "bounced")),
  interfere: (q, name) =>
    q
      .queue(name)
      .deadLetters.replayAll()
      .then(() => rejectMessages(q.queue(name).consumer(), 1, "bounced")),
  hash: "queues?name=$",
} satisfies Partial<GuardCase>;

const SCHEDULE = {
  arrange: (q, name) => q.schedules.put(name, { cron: "0 3 1 1 *", task: name, input: "test" }),
  interfere: (q, name) => q.schedules.put(name, { cron: "0 3 1 1 *", task: name, input: "production" }),
  hash: "schedules?search=$",
} satisfies Partial<GuardCase>;

async function shownSchedule(call: Call, name: string) {
  return { name, digest: (await call("listSchedules", { search: name })).rows[0].digest };
}

const KEY = {
  arrange: (q, key) => q.kv.put(key, "old"),
  interfere: (q, key) => q.kv.put(key, "theirs"),
  hash: "keys?key=$",
} satisfies Partial<GuardCase>;

const count = (q: Quorate, type: string) =>
  q.entities
    .define(type, { initial: () => 0, methods: { add: (entity) => ++entity.state } })
    .get("1")
    .add();

async function shownKey(call: Call, key: string) {
  return { key, revision: (await call("getKey", { key, revision: 0 })).revision };
}

const isStuck = (q: Quorate, type: string, repairs: number) =>
  eventually(
    "the saga is stuck",
    async () => {
      const { state, audit, owned } = await q.sagas.type(type).handle("1").status();
      assert.deepEqual([state, audit.length, owned], ["stuck", repairs, false]);
    },
    WAIT,
  );

async function shownSaga(call: Call, type: string) {
  const name = { kind: "saga", type, id: "1" } as const;
  const { startedAt, audit } = await call("getSaga", name);
  return { ...name, startedAt, repairs: audit.length };
}

const doneWithMember = (q: Quorate, type: string): Promise<void> => {
  const members = q.tasks.type(`${type}-row`);
  const add = (_input, running) => running.group("rows", members).add("all", () => [{ input: 1 }]);
  return submit(q, type).then(() => runUntil(q, type, add, "done"));
};

export const CASES: Readonly<Record<string, GuardCase>> = {
  "Cancel members of a done task that was replaced": {
    route: "cancelDescendants",
    arrange: doneWithMember,
    interfere: (q, type) =>
      task(q, type)
        .remove()
        .then(() => doneWithMember(q, type)),
    show: shownTask,
    hash: "tasks?type=$&id=1",
    button: "Cancel members",
  },
  "Retry, of a task that has failed again": {
    ...FAILED_TASK,
    route: "changeTask",
    show: async (call, type) => ({ ...(await shownTask(call, type)), operation: "retry" }),
    button: "Retry",
    asks: false,
  },
  ...Object.fromEntries(
    Object.entries({ cancel: "Cancel task", remove: "Remove" }).map(([operation, button]) => [
      `${button}, of a task that has failed again`,
      {
        ...FAILED_TASK,
        route: "changeTask",
        show: async (call, type) => ({ ...(await shownTask(call, type)), operation }),
        button,
      },
    ]),
  ),
  "Retry from here": {
    ...FAILED_TASK,
    route: "retryTaskFrom",
    show: async (call, type) => ({ ...(await shownTask(call, type)), kind: "step", name: "charge", occurrence: 1 }),
    hash: "tasks?type=$&id=1",
    button: "Retry from here",
  },
  ...Object.fromEntries(
    [
      ["retry", "Retry all failed"],
      ["remove", "Remove all failed"],
    ].map(([operation, button]) => [
      button,
      {
        ...FAILED_TASK,
        route: "changeTasks",
        show: async (call, type) => ({ ...(await countFailed(call, { type })), operation }),
        button,
        says: "it has failed again since it was shown",
      },
    ]),
  ),
  "Cancel, of counted tasks": {
    ...FAILED_TASK,
    route: "changeTasks",
    show: async (call, type) => {
      const { tasks } = await call("findTasks", { type });
      return { type, operation: "cancel", tasks: tasks.map(({ id, state, asOf }) => ({ id, state, asOf })) };
    },
    fill: (page) => click(page, "Count all matches"),
    button: "Cancel 1 task",
    says: "Cancelled 0 of 1 task",
  },
  "Run now, of a task that was postponed": {
    route: "runTaskNow",
    arrange: (q, type) => submit(q, type, { delayMs: HOUR }),
    interfere: (q, type) => task(q, type).reschedule({ delayMs: 2 * HOUR }),
    show: shownTask,
    hash: "tasks?type=$",
    button: "Run now",
  },
  Wake: { ...WAITING_ORDER, route: "wakeTask", show: shownTask, button: "Wake" },
  "Rewind, of a task that has moved on": { ...REWIND, says: 'it would also affect the step "charge"' },
  "Rewind, of a task that was rewound": {
    ...REWIND,
    interfere: (q, type) =>
      task(q, type)
        .rewind({ from: "reserve", messages: "keep" })
        .then(() => runUntil(q, type, order, "suspended")),
  },
  "Send, for a wait that has ended": {
    ...WAITING_ORDER,
    route: "sendTaskMessage",
    show: async (call, type) => {
      const {
        asOf,
        receives: [{ name, ...wait }],
      } = await call("getTask", { type, id: "1" });
      return { type, id: "1", asOf, name, wait, value: "true", messageId: "m" };
    },
    button: "Send",
    asks: false,
  },
  "Submit, with an ID that was taken": {
    route: "submitTask",
    arrange: (q, type) => submit(q, type, { id: "0" }),
    interfere: (q, type) => q.tasks.type(type).submit("theirs", { id: "1" }),
    show: async (_call, type) => ({ type, id: "1", input: "" }),
    hash: "tasks?type=$&view=submit",
    fill: (page) => page.getByLabel("Task ID").fill("1"),
    button: "Submit",
    asks: false,
    says: "already exists with another input",
  },
  "Resume, of a task type that was paused again": {
    route: "setTaskTypePaused",
    arrange: (q, type) => q.tasks.type(type).pause(),
    interfere: (q, type) =>
      q.tasks
        .type(type)
        .resume()
        .then(() => q.tasks.type(type).pause()),
    show: async (call, type) => ({
      type,
      paused: false,
      pauseRevision: (await call("getTaskType", { type })).pauseRevision,
    }),
    hash: "tasks?type=$",
    button: "Resume",
    asks: false,
  },
  "Pause, of a queue that was paused": {
    route: "setQueuePaused",
    arrange: (q, name) => q.queue(name).send("x"),
    interfere: (q, name) => q.queue(name).pause(),
    show: async (call, name) => ({
      name,
      paused: true,
      pauseRevision: (await call("getQueue", { name })).pauseRevision,
    }),
    hash: "queues?name=$",
    button: "Pause",
  },
  "Reset limits": {
    route: "setTaskKeyLimits",
    arrange: (q, type) => q.tasks.type(type).setLimits("acme", { concurrency: 2 }),
    interfere: (q, type) => q.tasks.type(type).setLimits("acme", { concurrency: 1 }),
    show: async (call, type) => ({
      type,
      key: "acme",
      concurrency: null,
      shown: await call("getTaskKeyLimits", { type, key: "acme" }),
    }),
    hash: "tasks?type=$&view=keys&list=overrides",
    button: "Reset limits",
  },
  "Drop, of a dead letter that has returned": {
    ...DEAD_LETTER,
    route: "settleDeadLetter",
    show: async (call, name) => {
      const [{ id, asOf }] = (await call("listDeadLetters", { name })).rows;
      return { name, id, asOf, operation: "drop" };
    },
    button: "Drop",
  },
  "Replay all": {
    ...DEAD_LETTER,
    route: "settleAllDeadLetters",
    show: async (call, name) => ({ name, asOf: (await call("countDeadLetters", { name })).asOf, operation: "replay" }),
    button: "Replay all",
    says: "Replayed 0 dead letters of 1",
  },
  "Run now, of a schedule": {
    ...SCHEDULE,
    route: "triggerSchedule",
    show: async (call, name) => ({ ...(await shownSchedule(call, name)), runId: await call("newRunId", {}) }),
    button: "Run now",
  },
  "Pause, of a schedule": {
    ...SCHEDULE,
    route: "setSchedulePaused",
    show: async (call, name) => ({ ...(await shownSchedule(call, name)), paused: true }),
    button: "Pause",
  },
  "Delete, of a schedule": { ...SCHEDULE, route: "deleteSchedule", show: shownSchedule, button: "Delete" },
  "Save, of a key": {
    ...KEY,
    route: "putKey",
    show: async (call, key) => ({ ...(await shownKey(call, key)), value: "mine" }),
    fill: (page) => click(page, "Edit"),
    button: "Save",
    asks: false,
  },
  "Delete, of a key": { ...KEY, route: "deleteKey", show: shownKey, button: "Delete" },
  "Erase, of an entity": {
    route: "eraseEntity",
    arrange: count,
    interfere: count,
    show: async (call, type) => ({ type, key: "1", revision: (await call("getEntity", { type, key: "1" })).revision }),
    hash: "entities?type=$&key=1",
    button: "Erase",
  },
  "Retry, of a saga that is stuck again": {
    route: "retrySaga",
    arrange: async (q, type, stack) => {
      const ship = { run: () => Promise.reject(refused("carrier is down")), retry: { attempts: 1 } };
      const steps = saga()
        .step("pay", { run: () => 1 })
        .pivot()
        .step("ship", ship);
      await stack.use(q.sagas.define(type, steps)).start(null, { id: "1" });
      await isStuck(q, type, 0);
    },
    interfere: (q, type) =>
      q.sagas
        .type(type)
        .operations.retry("1", { by: "ada", reason: "fixed" })
        .then(() => isStuck(q, type, 1)),
    show: shownSaga,
    hash: "sagas?type=$&id=1",
    button: "Retry",
  },
  "Cancel saga, once a definition has finished it": {
    route: "cancelSaga",
    arrange: (q, type) =>
      q.sagas
        .type(type)
        .start(null, { id: "1" })
        .then(() => isStuck(q, type, 0)),
    interfere: async (q, type) => {
      await using definition = q.sagas.define(type, saga().step("pay", { run: () => 1 }));
      await definition.handle("1").result();
    },
    show: shownSaga,
    hash: "sagas?type=$&id=1",
    button: "Cancel saga",
  },
};
