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

import type { RunningTask, TaskStep } from "../../../core.ts";
import type { Signatures } from "../../../transactions/http/signature.ts";
import { sha256 } from "../../../transactions/sha256.ts";
import type { HttpCallbackOptions } from "./options.ts";
import { errorOf, type Failure, failure, type Outcome, type ResponseOutcome } from "./outcome.ts";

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
  /** Throws during an outage. The step is then repeated, so an outage of any length adds no steps. */
  readonly deliver: (callback: Callback, jobId: string) => Promise<ResponseOutcome>;
}

/** The stored result of the token step. */
interface StoredToken {
  readonly nonce: string;
  readonly digest: string;
}

/** By this name, `kept-checkpoint.ts` knows that a failed task must not keep its checkpoint. */
export const TOKEN = "quorate.http.token";
const REQUEST = "quorate.http.request";
const SNOOZE = "quorate.http.snooze";
const FAILURE = "quorate.http.failure";
/** Each attempt adds its own steps, so they must not count as progress. */
const IN_ATTEMPT = { resetsAttempts: false } as const;

export function messageName(digest: string): string {
  return `quorate.http.callback ${digest}`;
}

export async function digestOf(token: string): Promise<string> {
  return (await sha256(new TextEncoder().encode(token))).slice(0, 32);
}

/** Each attempt and each snooze adds a round. A run replays the earlier rounds, and continues with the last. */
export async function runLongJob(task: RunningTask, job: LongJob): Promise<unknown> {
  let jobId: string | undefined;
  for (let round = 1; ; round++) {
    const token = await task.step(TOKEN, () => newToken(task, job), IN_ATTEMPT);
    const id = (jobId ??= token.nonce);
    const response = await task.step(REQUEST, () => request(task, job, token, id), IN_ATTEMPT);
    const outcome = await outcomeAfter(task, job, token, response);
    if (outcome?.kind === "done") return outcome.result;
    if (outcome?.kind === "snoozed") await task.sleep(SNOOZE, outcome.delayMs, IN_ATTEMPT);
    if (outcome?.kind === "failed" && (await isUnreported(task, round, outcome))) {
      throw errorOf(outcome, job.endpoint);
    }
  }
}

async function newToken(task: RunningTask, job: LongJob): Promise<StoredToken> {
  const nonce = crypto.randomUUID();
  return { nonce, digest: await digestOf(await deriveToken(task, job, nonce)) };
}

/** The token depends on the secret, so that a reader of the steps cannot call back. */
async function deriveToken({ attempt }: RunningTask, { signatures }: LongJob, nonce: string): Promise<string> {
  const fields = { path: nonce, idempotencyKey: String(attempt), timestamp: 0, body: new Uint8Array() };
  return (await signatures.signRequest({ audience: "task callback", ...fields })).hex;
}

/** Sends nothing and returns null if the token belongs to an attempt that has crashed, or to a secret that no longer signs. */
async function request(
  task: RunningTask,
  job: LongJob,
  { nonce, digest }: StoredToken,
  jobId: string,
): Promise<ResponseOutcome | null> {
  const token = await deriveToken(task, job, nonce);
  if ((await digestOf(token)) !== digest) return null;
  return await job.deliver({ url: callbackUrl(task, job), token, timeoutMs: job.options.timeoutMs }, jobId);
}

/** Waits for the callback after a 202, and closes the round. A callback overrides the response. */
async function outcomeAfter(
  task: RunningTask,
  job: LongJob,
  { digest }: StoredToken,
  response: ResponseOutcome | null,
): Promise<Outcome | null> {
  const receive = (ms: number): Promise<Outcome | null> =>
    task.receive<Outcome>(messageName(digest), { timeoutMs: ms, ...IN_ATTEMPT });
  if (response?.kind !== "accepted") return (await receive(0)) ?? response;
  const { timeoutMs } = job.options;
  const late = `no callback reached ${callbackUrl(task, job)} within ${timeoutMs} ms of the 202: check the job, or raise callback.timeoutMs`;
  return (await receive(timeoutMs)) ?? (await receive(0)) ?? failure(late, true);
}

function callbackUrl({ id }: RunningTask, { options: { url, idInQuery } }: LongJob): string {
  // URL parsers remove the segments `.` and `..`.
  const isInQuery = idInQuery === true || id === "." || id === "..";
  return isInQuery
    ? `${url}/-/callback?exactId=${encodeURIComponent(id)}`
    : `${url}/${encodeURIComponent(id)}/callback`;
}

/**
 * Tells a new failure from the replay of one that has already ended an attempt. The mark is a checkpoint, because
 * `handle.retry()` keeps a long job's steps but not its checkpoint, and must get past a final failure.
 */
async function isUnreported(task: RunningTask, round: number, { retry }: Failure): Promise<boolean> {
  await task.step(FAILURE, () => task.checkpoint({ round, attempt: task.attempt }), IN_ATTEMPT);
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
