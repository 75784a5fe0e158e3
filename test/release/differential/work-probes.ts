/** The probes of queues, topics, tasks and schedules. */
import { collect } from "../scenarios/scenario.ts";
import {
  attemptsOf,
  codeOf,
  FAST,
  fail,
  few,
  message,
  type Probe,
  processed,
  published,
  scheduled,
  short,
  sleep,
  task,
  timed,
} from "./calls.ts";
import {
  count,
  falsy,
  flag,
  input,
  list,
  milliseconds,
  noOptions,
  oneOf,
  remark,
  result,
  sharedOptions,
  text,
} from "./values.ts";

export const WORK: readonly Probe[] = [
  [short, (c, delayMs) => timed(c, message(c, { delayMs }))],
  [few, async (c, priority) => (await message(c, { priority })).value],
  [text, async (c, id) => (await message(c, { id })).id],
  [text, async (c, key) => (await message(c, { key })).key],
  [text, async (c, affinity) => (await message(c, { affinity })).value],
  [text, async (c, value) => (await message(c, { headers: { value } })).headers],
  [falsy, async (c, headers) => ({ ...(await message(c, { headers })).headers })],
  [noOptions, async (c, options) => (await message(c, options)).value],
  [sharedOptions, async (c, options) => (await message(c, options, options)).value],
  [
    short,
    async (c, visibilityMs) => (await message(c, {}, { visibilityMs }), timed(c, c.q.queue("q").consumer().receive())),
  ],
  [short, async (c, pollMs) => (await message(c, {}, { pollMs })).value],
  [few, async (c, prefetch) => (await message(c, {}, { prefetch })).value],
  [
    short,
    async (c, delayMs) => (await (await message(c, {})).retry({ delayMs }), (await c.q.queue("q").length()).delayed),
  ],
  [remark, async (c, reason) => (await (await message(c, {})).reject(reason), (await c.q.queue("q").length()).dead)],
  [list(["a", "b"]), async ({ q }, values) => (await q.queue("q").sendAll(values)).length],
  [
    few,
    async (c, maxLength) => {
      const queue = c.q.queue("q", { maxLength });
      for (const value of "ab") await queue.send(value);
      return await timed(c, queue.send("c"));
    },
  ],
  [
    short,
    async ({ q }, dedupeMs) => (
      await q.queue("q", { dedupeMs }).send("v", { id: "a" }),
      (await q.queue("q", { dedupeMs }).send("v", { id: "a" })).duplicate
    ),
  ],
  [few, (c, attempts) => processed(c, { retry: FAST }, { attempts })],
  [few, (c, concurrency) => processed(c, { retry: FAST, concurrency })],
  [few, (c, attempts) => processed(c, { retry: { attempts } }, { attempts })],
  [short, (c, mostMs) => processed(c, { retry: { mostMs } })],
  [short, (c, delayMs) => processed(c, { retry: () => delayMs })],
  [short, (c, baseMs) => processed(c, { retry: { baseMs } })],
  [few, (c, factor) => processed(c, { retry: { ...FAST, factor } })],
  [sharedOptions, (c, options) => processed(c, options, options)],
  [
    input,
    async ({ api, q }, value) => {
      const queue = q.queue("q", { codec: api.json() });
      await queue.send(value);
      return (await queue.consumer().receive())[0]?.value;
    },
  ],
  [few, (c, partitions) => published(c, { topic: { partitions } })],
  [milliseconds(60_000, 90_000), (c, retainMs) => published(c, { topic: { retainMs } })],
  [count(1_000, 9_000), (c, retainBytes) => published(c, { topic: { retainBytes } })],
  [flag, (c, retainUndone) => published(c, { topic: { retainUndone } })],
  [text, (c, key) => published(c, { publish: { key } })],
  [noOptions, (c, options) => published(c, { topic: options, publish: options, group: options })],
  [count(1, 9), (c, time) => published(c, { group: { from: { time } } })],
  [list(["a", "b"]), async ({ q }, values) => (await q.topic("t").publishAll(values)).length],
  [input, (c, value) => task(c, (received) => [received], { value })],
  [result, (c, value) => task(c, () => value)],
  [result, (c, value) => task(c, (_, { progress }) => progress(value))],
  [
    result,
    (c, value) =>
      task(c, (_, { attempt, state, checkpoint }) => (attempt > 1 ? [state] : checkpoint(value).then(fail)), {
        define: { retry: FAST },
      }),
  ],
  [result, (c, value) => task(c, () => Promise.reject(value), { define: { attempts: 1 } }).catch(codeOf)],
  [few, (c, attempts) => attemptsOf((failing) => task(c, failing, { define: { attempts, retry: FAST } }))],
  [
    short,
    (c, runMs) =>
      timed(
        c,
        task(c, () => sleep(c, 4_000), { define: { runMs, attempts: 1 } }),
      ),
  ],
  [
    short,
    (c, heartbeatMs) =>
      timed(
        c,
        task(c, () => sleep(c, 4_000), { define: { heartbeatMs, attempts: 1 } }),
      ),
  ],
  [
    short,
    (c, startMs) =>
      timed(
        c,
        task(c, () => sleep(c, 4_000), { define: { startMs, attempts: 1 } }),
      ),
  ],
  [short, (c, keepMs) => task(c, () => 1, { define: { keepMs } })],
  [few, (c, maxLength) => task(c, () => 1, { define: { maxLength } })],
  [few, (c, concurrency) => task(c, () => 1, { define: { perKey: { concurrency } }, submit: { key: "k" } })],
  [
    short,
    (c, windowMs) => task(c, () => 1, { define: { perKey: { rate: { limit: 1, windowMs } } }, submit: { key: "k" } }),
  ],
  [falsy, (c, codec) => task(c, () => 1, { define: { codec } })],
  [result, (c, value) => task(c, () => value, { define: { codec: c.api.json() } })],
  [few, (c, maxLength) => task(c, () => 1, { define: { perKey: { maxLength } }, submit: { key: "k" } })],
  [few, (c, concurrency) => task(c, () => 1, { define: { perType: { concurrency } } })],
  [falsy, (c, perType) => task(c, () => 1, { define: { perType } })],
  [falsy, (c, keepMsByState) => task(c, () => 1, { define: { keepMsByState } })],
  [falsy, (c, perKey) => task(c, () => 1, { define: { perKey } })],
  [oneOf("0.5", "0.6"), (c, defaults) => task(c, () => 1, { define: { defaults } })],
  [flag, (c, refundTypeRate) => task(c, () => 1, { define: { refundTypeRate } })],
  [
    flag,
    (c, allDescendantsUnlessDone) =>
      c.q.tasks
        .type("t")
        .submit(1)
        .then((handle) => handle.cancel({ allDescendantsUnlessDone })),
  ],
  [oneOf("guess", "refuse"), (c, onAmbiguity) => task(c, () => 1, { define: { onAmbiguity } })],
  [oneOf(true, false), async ({ q }, keepSteps) => await (await q.tasks.type("t").submit(null)).retry({ keepSteps })],
  [oneOf("original", "copy"), (c, stepErrors) => task(c, () => 1, { define: { stepErrors } })],
  [oneOf("warn", "wait"), (c, onChangedPath) => task(c, () => 1, { define: { onChangedPath } })],
  [flag, (c, retryWithinLimits) => task(c, () => 1, { define: { steps: { retryWithinLimits } } })],
  [falsy, (c, steps) => task(c, () => 1, { define: { steps } })],
  [oneOf("finish", "requeue"), (c, singleAttemptShutdown) => task(c, () => 1, { define: { singleAttemptShutdown } })],
  [falsy, (c, messages) => task(c, () => 1, { define: { messages } })],
  [falsy, (c, sharedLimit) => task(c, () => 1, { work: { sharedLimit } })],
  [flag, (c, eagerStart) => task(c, () => 1, { work: { eagerStart } })],
  [flag, (c, sharedStarts) => task(c, () => 1, { define: { attempts: 1 }, work: { sharedStarts } })],
  [few, (c, capacity) => task(c, () => 1, { work: { capacity } })],
  [
    short,
    (c, delayMs) =>
      timed(
        c,
        task(c, () => 1, { submit: { delayMs } }),
      ),
  ],
  [short, (c, queueMs) => task(c, () => 1, { submit: { queueMs } })],
  [flag, (c, unique) => task(c, () => 1, { submit: { unique } })],
  [text, (c, affinity) => task(c, () => 1, { submit: { affinity } })],
  [text, (c, id) => task(c, (_, context) => context.id === String(id), { submit: { id } })],
  [list([{ type: "other", id: "none" }]), (c, after) => task(c, () => 1, { submit: { after, join: "settled" } })],
  [noOptions, (c, options) => task(c, () => 1, { define: options, submit: options, work: options })],
  [sharedOptions, (c, options) => task(c, () => 1, { define: options, submit: options, work: options })],
  [
    few,
    async ({ q }, limit) => {
      const type = q.tasks.type("t");
      for (const id of "abcd") await type.submit(null, { id });
      return (await collect(type.list({ limit }))).length;
    },
  ],
  [text, async ({ q }, start) => await (await q.tasks.type("t").submit(null)).send("m", 1, { start })],
  [input, (c, value) => scheduled(c, { everyMs: 1_000, input: value })],
  [text, (c, value) => scheduled(c, { everyMs: 1_000, owner: value, payload: value, zone: value, tasks: value })],
  [result, (c, value) => scheduled(c, { cron: "0 9 * * *", tz: "UTC", extra: value })],
  [input, (c, own) => scheduled(c, { everyMs: 1_000, key: { own }, priority: { own }, overlap: { own } })],
  [short, (c, everyMs) => scheduled(c, { everyMs })],
  [
    flag,
    async ({ q }, steps) => {
      const handle = await q.tasks.type("t").submit(null, { delayMs: 60_000 });
      return await handle.reschedule({ delayMs: 0, steps });
    },
  ],
];
