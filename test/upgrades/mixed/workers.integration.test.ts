/** Task workers and submitters of the latest release run beside current ones, as they do during a deploy. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as current from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { CURRENT, importLatest, LATEST, missingHistory } from "../releases.ts";
import { Server } from "../server.ts";

const OPTIONS = { attempts: 3, retry: { baseMs: 5 }, perKey: { concurrency: 2, rate: { limit: 60, windowMs: 1_000 } } };
const DELAY_MS = 700;

interface Input {
  readonly key: string | undefined;
  readonly after: string | undefined;
  readonly notBefore: number;
  readonly fails: boolean | undefined;
}

describe(`task workers of ${LATEST} beside current ones`, {
  skip: missingHistory(LATEST),
  timeout: 300_000,
}, () => {
  test("every task finishes once, after its delay and dependencies, and within its key's concurrency", async (t) => {
    const old: typeof current = await importLatest(".");
    const server = await Server.create();
    t.after(() => server.kill());
    await server.start(CURRENT, []);
    await using oldClient = await old.connect(server.url, { sessionTtlMs: 60_000 });
    await using newClient = await current.connect(server.url, { sessionTtlMs: 60_000 });

    const finished = new Set<string>();
    const problems: string[] = [];
    const versions = new Set<number>();
    let runningWithKey = 0;
    const types = [oldClient, newClient].map((q, version) =>
      q.tasks.define(
        "job",
        async ({ key, after, notBefore, fails }: Input, { id, attempt }) => {
          versions.add(version);
          if (finished.has(id)) problems.push(`${id} ran again`);
          if (Date.now() < notBefore) problems.push(`${id} started before its delay ended`);
          if (after !== undefined && !finished.has(after)) problems.push(`${id} started before ${after}`);
          if (key !== undefined && ++runningWithKey > 2) problems.push(`${id} exceeded its key's concurrency`);
          await sleep(5);
          if (key !== undefined) runningWithKey--;
          if (fails && attempt === 1) throw new Error("injected failure");
          finished.add(id);
          return id;
        },
        OPTIONS,
      ),
    );
    const workers = types.map((type) => type.start({ concurrency: 3 }));

    // The bits of n choose the submitter and the options.
    const ids = Array.from({ length: 128 }, (_, n) => `t${n}`);
    for (const [n, id] of ids.entries()) {
      const [isNew, hasKey, hasDependency, wantsDelay, isUrgent, fails] = [1, 2, 4, 8, 16, 32].map(
        (bit) => (n & bit) > 0,
      );
      const delayMs = wantsDelay ? DELAY_MS : 0;
      const input = { key: hasKey ? "k" : undefined, after: hasDependency ? `t${n - 3}` : undefined, fails };
      await types[Number(isNew)]?.submit(
        { ...input, notBefore: Date.now() + delayMs },
        {
          id,
          delayMs,
          priority: isUrgent ? 1 : n % 3 === 0 ? 5 : 8,
          ...(hasKey ? { key: "k" } : {}),
          ...(hasDependency ? { after: [{ type: "job", id: `t${n - 3}` }] } : {}),
        },
      );
    }
    for (const type of types) assert.deepEqual(await Promise.all(ids.map((id) => type.handle(id).result())), ids);
    assert.deepEqual(problems, []);
    assert.equal(versions.size, 2);
    await eventually(
      "no slot, claim or attempt count remains",
      async () => {
        for (const kind of ["g/l/", "g/j/", "c/", "a/", "v/", "l/"]) {
          assert.equal(await newClient.kv.count({ prefix: `task/job//${kind}` }), 0, kind);
        }
      },
      { withinMs: 30_000, everyMs: 100 },
    );
    await Promise.all(workers.map((worker) => worker.drain()));
  });

  test("a released worker resumes from the checkpoint of a task that was handed back or snoozed", async (t) => {
    const old = await importLatest(".");
    const server = await Server.create();
    t.after(() => server.kill());
    await server.start(CURRENT, []);
    await using oldClient = await old.connect(server.url);
    const newClient = await current.connect(server.url);
    const type = oldClient.tasks.define("job", (_, { state }) => state);
    const tasks = [await type.submit("snoozed"), await type.submit("handed back")];
    const saved = new Set();
    newClient.tasks.type("job").work(
      async (input, { checkpoint, signal }) => {
        await checkpoint(input);
        saved.add(input);
        if (input === "snoozed") current.snooze(300);
        await sleep(60_000, null, { signal });
      },
      { concurrency: 2 },
    );
    await eventually("both tasks have a checkpoint", () => assert.equal(saved.size, 2), { withinMs: 10_000 });
    await newClient.close();
    const worker = type.start();
    assert.deepEqual(await Promise.all(tasks.map((task) => task.result())), ["snoozed", "handed back"]);
    await worker.drain();
    for (const kind of ["a/", "h/"]) assert.equal(await oldClient.kv.count({ prefix: `task/job//${kind}` }), 0, kind);
  });
});
