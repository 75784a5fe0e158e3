/**
 * Runs a task whose endpoint may call back. Each attempt is a sequence of steps, from which any client can tell whether
 * the attempt still takes a callback:
 *
 *     step     token      stores the digest of the attempt's token       ┐
 *     step     request    stores the response                            │ open
 *     receive  callback   only after a 202, until the timeout            ┘
 *     receive  callback   without waiting, unless the first has got one    closing
 *
 * The route stores a callback and then reads the steps. The handler stores the step that ends `open` and then reads the
 * messages. So if the route finds the attempt open, the handler finds the callback, which overrides any response.
 */
import { notReady } from "../../client/context/snooze.ts";
import type { Signatures } from "../../client/transactions/http/signature.ts";
import { sha256 } from "../../client/transactions/sha256.ts";
import type { TaskStep } from "../../client/work/tasks/listing/timeline.ts";
import type { WorkflowContext } from "../../client/work/tasks/steps/workflow-context.ts";
import type { HttpCallbackOptions } from "./options.ts";
import { type Accepted, errorOf, type Failure, failure, type Outcome } from "./outcome.ts";

/** Where and how the endpoint reports the outcome of one attempt. */
export interface Callback {
  readonly url: string;
  readonly token: string;
  readonly timeoutMs: number;
}

export interface LongJob {
  readonly endpoint: string;
  readonly options: HttpCallbackOptions;
  readonly signatures: Signatures;
  readonly deliver: (callback: Callback) => Promise<Outcome | Accepted>;
}

/** Steps whose names start with `quorate.http.` do not restart the task's attempts and backoff. */
const TOKEN = "quorate.http.token";
const REQUEST = "quorate.http.request";

export function messageName(digest: string): string {
  return `quorate.http.callback ${digest}`;
}

export async function digestOf(token: string): Promise<string> {
  return (await sha256(new TextEncoder().encode(token))).slice(0, 32);
}

export async function runLongJob(task: WorkflowContext, job: LongJob): Promise<unknown> {
  for (let round = 1; ; round++) {
    const outcome = await runRound(task, job);
    if (outcome?.kind === "done") return outcome.result;
    if (outcome?.kind === "snoozed") await task.sleep("quorate.http.snooze", outcome.delayMs);
    if (outcome?.kind === "failed" && (await isUnreported(task, round, outcome))) {
      throw errorOf(outcome, job.endpoint);
    }
  }
}

/** Returns null if the token belongs to an attempt that has crashed, or to a secret that no longer signs. */
async function runRound(
  task: WorkflowContext,
  { endpoint, options, signatures, deliver }: LongJob,
): Promise<Outcome | null> {
  const { timeoutMs } = options;
  const url = `${options.url}/${encodeURIComponent(task.id)}/callback`;
  // Derived from the secret, so that a reader of the steps cannot call back.
  const tokenOf = async (nonce: string): Promise<string> => {
    const fields = { path: nonce, idempotencyKey: String(task.attempt), timestamp: 0, body: new Uint8Array() };
    return (await signatures.signRequest({ audience: "task callback", ...fields })).hex;
  };
  const { nonce, digest } = await task.step(TOKEN, async () => {
    const random = crypto.randomUUID();
    return { nonce: random, digest: await digestOf(await tokenOf(random)) };
  });
  const response = await task.step(REQUEST, async () => {
    const token = await tokenOf(nonce);
    if ((await digestOf(token)) !== digest) return null;
    const outcome = await deliver({ url, token, timeoutMs });
    // This step is repeated, so an outage of any length adds no steps.
    if (outcome.kind === "snoozed") throw notReady(`${endpoint} is unavailable or busy`, outcome.delayMs);
    return outcome;
  });
  const receive = (ms: number): Promise<Outcome | null> =>
    task.receive<Outcome>(messageName(digest), { timeoutMs: ms });
  if (response?.kind !== "accepted") return (await receive(0)) ?? response;
  const late = `no callback reached ${url} within ${timeoutMs} ms of the 202: check the job, or raise callback.timeoutMs`;
  return (await receive(timeoutMs)) ?? (await receive(0)) ?? failure(late, true);
}

/**
 * Tells a new failure from the replay of one that has already ended an attempt. The mark is a checkpoint, because
 * `handle.retry()` keeps the steps but not the checkpoint, and must get past a final failure.
 */
async function isUnreported(task: WorkflowContext, round: number, { retry }: Failure): Promise<boolean> {
  await task.step("quorate.http.failure", () => task.checkpoint({ round, attempt: task.attempt }));
  const mark = task.state as { readonly round: number; readonly attempt: number } | null;
  return mark?.round === round && (!retry || mark.attempt === task.attempt);
}

export type CallbackPhase = "unknown" | "unreadable" | "open" | "closing" | "closed" | "received";

/** Returns the phase of the attempt whose token has this digest. */
export function phaseOf(steps: readonly TaskStep[], digest: string): CallbackPhase {
  const field = ({ result }: TaskStep, name: string): unknown => Reflect.get(Object(result) as object, name);
  const round = steps.find((step) => step.name === TOKEN && field(step, "digest") === digest)?.occurrence;
  const isUnreadable = (step: TaskStep): boolean =>
    step.name === TOKEN && step.state === "done" && field(step, "digest") === undefined;
  if (round === undefined) return steps.some(isUnreadable) ? "unreadable" : "unknown";
  const receives = steps.filter(({ name }) => name === messageName(digest));
  if (receives.some(({ state }) => state === "done")) return "received";
  const request = steps.find(({ name, occurrence }) => name === REQUEST && occurrence === round);
  if (request === undefined) return "open";
  const timedOut = receives.filter(({ state }) => state === "timedOut").length;
  const waits = field(request, "kind") === "accepted" ? 1 : 0;
  if (timedOut < waits) return "open";
  return timedOut === waits ? "closing" : "closed";
}
