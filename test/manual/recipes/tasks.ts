/** The recipes with plain tasks, under the faults of faults.ts. */
import assert from "node:assert/strict";
import { idempotent, recipe, statesOf } from "./faults.ts";

/** Longer than a crash holds up its task. */
const SETTLE_MS = 12_000;

export const webhooks = recipe("webhooks", () => {
  const [notices, delivered] = [idempotent(), []];
  let [isDown, wasDisabled, first] = [true, false, undefined];
  const post = (_, event, signal) =>
    isDown || signal.aborted ? assert.fail("connection refused") : delivered.push(event) && 200;
  async function request({ send }) {
    first = await send("hook", "1");
    await send("hook", "2");
    await send("hook", "3");
  }
  return {
    services: (outside) => ({ post: outside(post), mail: outside(notices.call) }),
    async play(app, sleep) {
      await request(app);
      await sleep(2 * SETTLE_MS);
      wasDisabled = (await app.webhooks.limits("hook")).pausedUntil !== undefined;
      isDown = false;
      await app.enable("hook");
      await sleep(SETTLE_MS);
    },
    repeat: request,
    cancel: () => first.cancel(),
    check(fault) {
      assert.match(delivered.join(""), { crash: /^1+2+3+$/, cancel: /^1?23$/ }[fault] ?? /^123$/);
      assert.deepEqual([wasDisabled, new Set(notices.effects())], [true, new Set(["hook is disabled"])]);
      if (fault !== "crash") assert.equal(notices.effects().length, 1);
    },
  };
});

export const reminder = recipe("reminder", () => {
  const mails = idempotent();
  const date = "2030-01-01";
  const booking = (text, ms) => ({ id: "b", text, startsAt: Date.parse(date) + ms });
  let latest = booking("old", 3_000);
  return {
    date,
    services: (outside) => ({ mail: outside(mails.call) }),
    async play({ book }, sleep) {
      await book(latest);
      await sleep(1_000);
      await book((latest = booking("new", 4_000)));
      await sleep(SETTLE_MS);
    },
    repeat: ({ book }) => book(latest),
    cancel: ({ unbook }) => unbook("b"),
    async check(fault, { reminder }) {
      const isCancelled = fault === "cancel" && !(await statesOf(reminder)).includes("done");
      assert.match(mails.effects().join(), isCancelled ? /^(new)?$/ : /^new$/);
      assert.deepEqual(await reminder.length(), { blocked: 0, waiting: 0, running: 0 });
    },
  };
});

export const digest = recipe("digest", () => {
  const mails = idempotent();
  let [pending, repeated] = [undefined, undefined];
  return {
    services: (outside) => ({ mail: outside(mails.call) }),
    async play({ notify }, sleep) {
      for (const id of [1, 2]) pending = await notify("ada", { id, text: `${id}` });
      await sleep(SETTLE_MS + 3_000);
    },
    repeat: async ({ notify }) => (repeated = await notify("ada", { id: 2, text: "2" })),
    cancel: () => pending.cancel(),
    async check(fault, { digest }) {
      const isCancelled = fault === "cancel" && (await statesOf(digest)).join() === "cancelled";
      const isInNextDigest = repeated !== undefined && repeated.id !== pending.id;
      assert.match(
        mails.effects().join(";"),
        isCancelled ? /^(ada 1, 2)?$/ : isInNextDigest ? /^ada 1, 2;ada 2$/ : /^ada 1, 2$/,
      );
    },
  };
});

export const tenantCron = recipe("tenant-cron", () => {
  const synced = [];
  return {
    date: "2030-01-01T02:29:58+01:00",
    services: (outside) => ({ syncTenant: outside((tenant) => synced.push(tenant)) }),
    async play({ schedule }, sleep) {
      await schedule("acme", "Europe/Berlin");
      await schedule("globex", "America/New_York");
      await sleep(SETTLE_MS + 8_000);
    },
    repeat: ({ schedule }) => schedule("acme", "Europe/Berlin"),
    cancel: ({ offboard }) => offboard("acme"),
    async check(fault, { q, sync }) {
      const schedules = Array.from(await q.schedules.list(), ({ name }) => name);
      if (fault === "cancel") assert.deepEqual([await statesOf(sync), schedules], [[], ["sync/globex"]]);
      else assert.deepEqual([await statesOf(sync), schedules.length], [["done"], 2]);
      assert.match(synced.join(), { crash: /^acme(,acme)?$/, cancel: /^(acme)?$/ }[fault] ?? /^acme$/);
    },
  };
});

export const alert = recipe("alert", () => {
  const pages = idempotent();
  const request = ({ order }) => order.submit("lamps", { id: "o", labels: { tenant: "acme" } });
  let hasFailed = true;
  return {
    services: (outside) => ({ page: outside(pages.call), reserve: outside(() => assert.fail("no stock")) }),
    play: (app, sleep) => request(app).then(() => sleep(SETTLE_MS)),
    repeat: request,
    async cancel({ order }) {
      hasFailed = (await order.handle("o").status()).state === "failed";
      await order.handle("o").cancel();
    },
    check() {
      assert.deepEqual(
        pages.effects().map((text) => text.split(":")[0]),
        hasFailed ? ["order of acme has failed"] : [],
      );
    },
  };
});
