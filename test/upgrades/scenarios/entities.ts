import assert from "node:assert/strict";
import type * as Encryption from "../../../src/integrations/encryption/index.ts";
import { type Context, DECADES_MS, type Scenario, suspend, until, WAIT } from "./scenario.ts";

const KEY = { id: "entities", secret: new Uint8Array(32).fill(9) };
const OPENED = new Date(0);

function define({ q, name }: Context, options: object) {
  const wallets = q.entities.define(name, {
    initial: () => ({ cents: 0, openedAt: OPENED, log: [] as string[] }),
    methods: {
      deposit: (wallet, cents: number) => (wallet.state.cents += cents),
      note: (wallet, text: string) => void wallet.state.log.push(text),
      tell: (wallet, text: string) => wallet.send(wallets, "bob").note(text),
      remind: (wallet, id: string, delayMs: number) => wallet.setAlarm("ring", { id, delayMs }, id),
    },
    alarms: { ring: (wallet, id: string) => void wallet.state.log.push(id) },
    ...options,
  });
  return wallets;
}

/** Its replay repeats the call. */
function defineWorkflow({ q, name }: Context, wallets: ReturnType<typeof define>) {
  return q.tasks.define(name, async (_: string, task) => {
    const cents = await wallets.get("ada", { callId: task }).deposit(10);
    await task.receive("continue");
    return cents;
  });
}

/** Leaves a record with alarms, their wake-ups, waiting messages, a call ID, and the call ID of a suspended workflow. */
function scenario(optionsOf: (context: Context) => Promise<object>): Scenario {
  return {
    async write(context) {
      const wallets = define(context, await optionsOf(context));
      await wallets.get("ada", { callId: "first" }).deposit(5);
      await suspend(defineWorkflow(context, wallets), ["job"]);
      for (const text of ["1", "2"]) await wallets.get("ada").tell(text);
      await wallets.get("eve").remind("distant", DECADES_MS);
      await wallets.get("eve").remind("due", 0);
    },
    async resume(context) {
      const wallets = define(context, await optionsOf(context));
      if (context.hasLeases) assert.equal(await wallets.get("ada", { callId: "first" }).deposit(5), 5);
      const job = defineWorkflow(context, wallets);
      await using _tasks = job.start();
      await job.handle("job").send("continue", true);
      assert.equal(await job.handle("job").result(WAIT), 15);
      assert.deepEqual(await wallets.read("ada"), { cents: 15, openedAt: OPENED, log: [] });
      await wallets.get("ada").tell("3");
      await using _entities = wallets.start();
      await until("the messages and the due alarm have run", async () => {
        const logs = [(await wallets.read("bob"))?.log, (await wallets.read("eve"))?.log];
        assert.deepEqual(logs, [["1", "2", "3"], ["due"]]);
      });
    },
  };
}

export const entities: Record<string, Scenario> = {
  entities: scenario(async () => ({})),
  "encrypted-entities": scenario(async ({ load }) => ({
    codec: (await load<typeof Encryption>("./encryption")).encrypted({ keys: [KEY] }),
  })),
};
