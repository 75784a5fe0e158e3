import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

function check(handler, options = {}) {
  const define = (q) => {
    const mail = q.tasks.type("mail");
    const wallets = q.entities.define("wallet", {
      initial: () => ({ cents: 100, paid: [], changedAt: 0 }),
      methods: {
        charge: (wallet, cents) => (wallet.state.cents -= cents),
        balance: (wallet) => wallet.state.cents,
        pay: (wallet, id) => wallet.state.paid.includes(id) || wallet.state.paid.push(id),
        set(wallet, cents) {
          wallet.state = { ...wallet.state, cents, changedAt: wallet.now };
          wallet.setAlarm("interest", { delayMs: 0 });
        },
        notify: (wallet, id) => void wallet.submit(mail, null, id === undefined ? {} : { id }),
      },
      alarms: {
        interest(wallet) {
          wallet.state.cents += 1;
          wallet.send(wallets, "bank").charge(1);
        },
      },
    });
    wallets.start();
    const ada = (callId) => wallets.get("ada", callId === undefined ? {} : { callId });
    return q.tasks.define("order", (_, task) => handler({ q, task, wallets, ada }), { retry: { baseMs: 1 } });
  };
  return checkWorkflow(define, { input: null, ...options });
}

const inStep = (body) => (context) => context.task.step("pay", (step) => body({ ...context, step }).then(() => null));

for (const [name, handler] of Object.entries({
  "a step without a callId": inStep(({ ada }) => ada().charge(30)),
  "a handler without a callId": ({ ada }) =>
    ada()
      .charge(30)
      .then(() => null),
  "a random callId": inStep(({ ada }) => ada(crypto.randomUUID()).charge(30)),
  "a random ID in the arguments": inStep(({ ada }) => ada().pay(crypto.randomUUID())),
  "a method that only submits a task": inStep(({ ada }) => ada().notify()),
  "a transaction": inStep(({ q, wallets }) => q.transaction((tx) => tx.on(wallets).get("ada").charge(30))),
})) {
  test(`${name} is rejected`, async () => {
    const message = /with a crash .*: entity "ada" of "wallet": \w+\(\) in .* took effect twice\.\n.*callId/;
    await assert.rejects(check(handler), { code: "WORKFLOW_DIFFERS", message });
  });
}

test("without strict, it is a note", async () => {
  const { notes } = await check(
    inStep(({ ada }) => ada().charge(30)),
    { strict: false },
  );
  assert.match(notes.join(), /charge\(\) in .* took effect twice/);
});

test("call IDs, queries, idempotent methods and aborted transactions pass, beside alarms and messages", async () => {
  const { outcome, notes } = await check(async (context) => {
    await context.ada(context.task).charge(1);
    await inStep(async ({ q, wallets, ada, step }) => {
      await ada(step).charge(30);
      await ada().balance();
      await ada().pay("order");
      await ada().set(0);
      await ada().set(Math.random());
      await ada().notify("receipt");
      const abort = async (tx) => {
        await tx.on(wallets).get("bob").charge(1);
        throw new Error("declined");
      };
      await assert.rejects(q.transaction(abort), /declined/);
    })(context);
  });
  assert.deepEqual([outcome.state, notes], ["done", []]);
});

test("a step that fails halfway, and then continues with the remaining items, passes", async () => {
  let isDown = true;
  const payAll = async ({ wallets, ada }) => {
    const paid = (await wallets.read("ada"))?.paid ?? [];
    for (const id of ["a", "b"].filter((each) => !paid.includes(each))) {
      await ada().pay(id);
      if (!isDown) continue;
      isDown = false;
      throw new Error("unavailable");
    }
  };
  const { outcome } = await check(inStep(payAll), { beforeRun: () => (isDown = true) });
  assert.equal(outcome.state, "done");
});
