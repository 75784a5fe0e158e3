/** Type tests of hooks and of wrapped contexts. `npm run types` checks this file; it is never run. */
import { AsyncLocalStorage } from "node:async_hooks";
import type { HookOutcome, RunningTask, TaskHooks, WorkerProcessOptions } from "../../../src/index.ts";
import { mockTask } from "../../../src/testkit/index.ts";
import { typeOf } from "./type-of.ts";

const tenants = new AsyncLocalStorage<string | undefined>();

const hooks: TaskHooks = {
  run: (run, next) => tenants.run(run.labels["tenant"], next),
  async step(step, next) {
    typeOf(next()).is<Promise<void>>(true);
    typeOf(step.outcome).is<HookOutcome | null>(true);
    typeOf(step.name).is<string>(true);
  },
};
export const quorateWorker: WorkerProcessOptions = { hooks };

declare const task: RunningTask<number>;
declare function handle(task: RunningTask<number>): void;

// @ts-expect-error A copy has neither the signal nor the state.
handle({ ...task, log: () => undefined });
handle(Object.assign(Object.create(task), { log: () => undefined }));
handle(new Proxy(task, {}));
handle(mockTask<number>());
const { signal, state } = task;
typeOf(signal).is<AbortSignal>(true);
typeOf(state).is<number | null>(true);
