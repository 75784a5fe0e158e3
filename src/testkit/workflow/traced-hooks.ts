/** Fits the application's hooks to a simulated worker, which has virtual time and can be killed inside this process. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { HookedRun, TaskHooks } from "../../work/tasks/run/hooks.ts";
import type { TracedWorker } from "./scopes.ts";
import type { Trace } from "./trace.ts";

type Hook<Call> = (call: Call, next: () => Promise<void>) => unknown;

/** @param killed resolves when the worker is killed */
export function tracedHooks(hooks: TaskHooks, trace: Trace, worker: TracedWorker, killed: Promise<void>): TaskHooks {
  const traced =
    <Call extends HookedRun>(hook: Hook<Call>): Hook<Call> =>
    async (call, next) => {
      // Virtual time follows real time while the hook's own code runs, which may be waiting for real IO.
      let stage: "running" | "waiting" | "ended" = "waiting";
      const enter = (entered: typeof stage): void => {
        if (stage === "ended") return;
        if (stage === "running") trace.running.splice(trace.running.indexOf(worker), 1);
        if (entered === "running") trace.running.push(worker);
        stage = entered;
      };
      const given = { ...call };
      const untilEnded = async (): Promise<void> => {
        enter("waiting");
        try {
          // The end of a real process would close the hook's connections.
          await Promise.race([next(), killed.then(() => Promise.reject(crashed()))]);
        } finally {
          Object.assign(given, { outcome: call.outcome ?? (worker.isDead ? "interrupted" : null) });
          enter("running");
        }
      };
      enter("running");
      try {
        return await hook(given, untilEnded);
      } finally {
        enter("ended");
        if (worker.isDead) await new Promise(() => undefined);
      }
    };
  const { run, step } = hooks;
  return { ...hooks, ...(run && { run: traced(run) }), ...(step && { step: traced(step) }) };
}

function crashed(): QuorateError {
  return new QuorateError("ABORTED", GrpcStatus.cancelled, "checkWorkflow has killed the worker");
}
