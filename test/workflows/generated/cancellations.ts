/** Draws snoozes, failing cleanups and cancellations of failed tasks, and makes the operator's calls for those. */
import type { QuorateError, TaskHandle } from "../../../src/index.ts";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { pick } from "../../../src/simulator/cluster/plan/pick.ts";
import { type Instruction, instructionsIn } from "../../../src/simulator/cluster/steps/script.ts";
import type { History } from "./history.ts";
import { type Program, programOf } from "./program.ts";

/** Begins the reason of a task whose cleanup has failed. */
export const CLEANUP_FAILED = "it was cancelled, but ";

/** Release 0.10 differs for these programs, so they are not compared with it. */
export function withCleanups(seed: number, draw: (seed: number) => Program = programOf): Program {
  const [random, program] = [new SeededRandom(seed + 2 ** 28), draw(seed)];
  let label = Math.max(...instructionsIn(program.script).map((each) => each.label));
  const cleanup = (): Instruction[] =>
    random.bernoulli(0.6) ? [{ kind: "onCancel", label: ++label, name: `n${label}` }] : [];
  const cancelsFailed = random.bernoulli(0.35);
  const last: Instruction[] = cancelsFailed
    ? [{ kind: "step", label: ++label, name: "last", fails: "until retry" }]
    : [];
  const script = [...program.script, ...last].flatMap((each) => [...cleanup(), each]);
  for (const each of instructionsIn(script)) {
    if (each.kind !== "step" && each.kind !== "onCancel") continue;
    if (random.bernoulli(0.25)) Object.assign(each, { snoozes: 1 + random.below(2) });
    if (each.kind === "onCancel" && random.bernoulli(0.5))
      Object.assign(each, {
        fails: pick(random, [1, 2, "always", "always"]),
        error: pick(random, ["code", "nonRetryable"]),
      });
  }
  return { ...program, script, ...(cancelsFailed && { cancelsFailed }) };
}

export async function cancelTask(root: TaskHandle<string>, history: History, keepSteps = false): Promise<boolean> {
  const result = await root.cancel(keepSteps ? { keepSteps } : undefined).catch((error: QuorateError) => {
    if (error.code !== "FAILED_PRECONDITION") throw error;
    return "refused" as const;
  });
  history.cancellations.push({ result, time: history.note(`CANCEL gives ${result}`) });
  if (result === "refused" && history.program.cancelKeepsSteps && !keepSteps)
    return await cancelTask(root, history, true);
  return result === true;
}

/** Returns whether the task runs again. */
export async function cancelFailedTask(root: TaskHandle<string>, history: History): Promise<boolean> {
  history.faults.push({ kind: "cancel", time: history.note("CANCEL the failed task") });
  if (!(await cancelTask(root, history))) return false;
  await root.retry();
  return true;
}

/** Tries to resume the task, and then retries its cleanup, which no longer fails. Returns whether the task runs again. */
export async function retryCleanup(root: TaskHandle<string>, history: History): Promise<boolean> {
  if (history.cleanupRetries.length > 0) return false;
  const [from] = (await root.status({ details: true })).steps ?? [];
  if (from) await root.rewind({ from, messages: "keep", includeFailed: true });
  history.cleanupRetries.push(history.note("RETRY the cleanup"));
  return await root.retry();
}
