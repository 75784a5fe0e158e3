/** The loops of waits on DBOS. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { CHILD_MS, type Engine, type Loop, measureParents, type Setup, SLEEP_MS, TEXT } from "./plan.ts";

const TIMEOUT_SECONDS = 120;

type Workflow = (count: number) => Promise<number>;

interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerWorkflow(run: Workflow, options: object): Workflow;
  startWorkflow(workflow: Workflow): (count: number) => Promise<{ workflowID: string; getResult(): Promise<number> }>;
  runStep(act: () => Promise<string>, options: object): Promise<string>;
  sleep(ms: number): Promise<void>;
  recv(topic: string, timeoutSeconds: number): Promise<number>;
  send(id: string, message: number, topic: string): Promise<void>;
  setEvent(key: string, value: string): Promise<void>;
  getEvent(id: string, key: string, timeoutSeconds: number): Promise<string>;
}

export async function startDbos({ url, workload }: Setup): Promise<Engine> {
  // It is installed only in the benchmark's project, so the compiler cannot see its types.
  const library: string = "@dbos-inc/dbos-sdk";
  const { DBOS } = (await import(library)) as { DBOS: Dbos };
  const loop = (name: Loop | "parents", iterate: (i: number) => Promise<unknown>): Workflow =>
    DBOS.registerWorkflow(
      async (count) => {
        for (let i = 0; i < count; i++) await iterate(i);
        return count;
      },
      { name },
    );
  const child = DBOS.registerWorkflow(async (i) => i, { name: "child" });
  const slowChild = DBOS.registerWorkflow((i) => delay(CHILD_MS, i), { name: "slow child" });
  const parent = loop("parents", slowChild);
  const replies = loop("replies", async (i) => {
    await DBOS.recv("say", TIMEOUT_SECONDS);
    await DBOS.setEvent(`reply ${i}`, TEXT);
  });
  const loops: Record<Loop, Workflow> = {
    children: loop("children", child),
    sleeps: loop("sleeps", async () => {
      await DBOS.runStep(async () => TEXT, { name: "check" });
      await DBOS.sleep(SLEEP_MS);
    }),
    async replies(count) {
      const handle = await DBOS.startWorkflow(replies)(count);
      for (let i = 0; i < count; i++) {
        await DBOS.send(handle.workflowID, i, "say");
        assert.equal(await DBOS.getEvent(handle.workflowID, `reply ${i}`, TIMEOUT_SECONDS), TEXT);
      }
      return await handle.getResult();
    },
  };
  DBOS.setConfig({
    name: "bench",
    applicationVersion: "1",
    systemDatabaseUrl: url,
    logLevel: "error",
    runAdminServer: false,
    enableOTLP: false,
  });
  await DBOS.launch();
  return {
    run: (size, measure) =>
      workload === "parents"
        ? measureParents(size, measure, async (count) => assert.equal(await parent(count), count))
        : measure(workload, size, async () => assert.equal(await loops[workload as Loop].call(undefined, size), size)),
    commits: async () => Number.NaN,
  };
}
