/**
 * Runs programs on a test cluster, and returns their histories. Starting a cluster and passing its time cost more than
 * a program does, so many run at once, each with its own task type and workers. The same arguments give the same histories.
 */
import assert from "node:assert/strict";
import { runInThisContext } from "node:vm";
import type { Logger, Quorate, QuorateError, RunningTask, TaskHandle, TaskType } from "../../../src/index.ts";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { attemptOf } from "../../../src/work/tasks/worker/attempt/handler-context.ts";
import { DEFAULT_LIMITS, limitRunCache } from "../../../src/work/tasks/worker/shared/run-cache.ts";
import { CLEANUP_FAILED, cancelFailedTask, cancelTask, retryCleanup } from "./cancellations.ts";
import { defineErrors } from "./errors.ts";
import { readFinalState } from "./final-state.ts";
import { History, type Message, ROOT_ID } from "./history.ts";
import type { Cluster, Library } from "./library.ts";
import { type Host, type Input, Probe } from "./probe.ts";
import { type Fault, type Program, SCHEMAS } from "./program.ts";
import { retryTask } from "./retries.ts";
import { rewindTask } from "./rewinds.ts";
import { sourceOf } from "./source.ts";

export interface RunOptions {
  /** Selects the latencies of the network and the disk. */
  readonly seed?: number;
  /** Lengthens each step, and delays each message and fault, by a random time up to this. */
  readonly jitterMs?: number;
  /** Replaces the context of each run of a handler, to plant a bug. */
  readonly plant?: (task: RunningTask, history: History) => RunningTask;
  /** The workers have `eagerStart`. Their clients submit the program's task, and bursts of other tasks of its type. */
  readonly eagerStart?: boolean;
}

export const CONTINUED = "the run that has returned was continued from the cache";

const SESSION_TTL_MS = 2_000;
const DRAIN_MS = 100;
const REPORT_MS = 100;
/** After this long without an event, each open receive without a timeout is sent a message. */
const QUIET_MS = 700;
/** A task is stuck after this long without progress, and endless after this many events. */
const STUCK_MS = 40_000;
const MAX_EVENTS = 20_000;
/** The prefix of the IDs of the tasks in a burst, which do not run the program. */
const FILLER = "filler ";
const BURSTS = 6;
const NO_RELEASE = "a program with deploys needs the latest release: use --deploys";

export async function runPrograms(
  library: Library,
  programs: readonly Program[],
  options: RunOptions = {},
): Promise<History[]> {
  await using cluster = await library.testCluster({ members: 1, clock: "manual", seed: options.seed ?? 1 });
  const shared = {
    library,
    cluster,
    client: await cluster.connect(library.clientOptions),
    random: new SeededRandom(options.seed ?? 1),
    ...options,
  };
  return await cluster.play(
    Promise.all(programs.map((program, index) => new ProgramRun(shared, program, `p${index}`).finish())),
  );
}

interface Shared extends RunOptions {
  readonly library: Library;
  readonly cluster: Cluster;
  readonly client: Quorate;
  readonly random: SeededRandom;
}

class ProgramRun {
  readonly #shared: Shared;
  readonly #program: Program;
  readonly #name: string;
  readonly #history: History;
  readonly #handler: (input: Input, task: RunningTask, probe: Probe) => Promise<string>;
  readonly #root: TaskHandle<string>;
  readonly #workers: { kill(): void; drain(): Promise<unknown> }[] = [];
  /** Aborted when the program has ended or is stuck. */
  readonly #ended = new AbortController();
  /** Messages are sent one at a time, so that their order is known. So are faults. */
  #sending: Promise<unknown> = Promise.resolve();
  #injecting: Promise<unknown> = Promise.resolve();
  #repairing: Promise<unknown> = Promise.resolve();
  #calls = 0;
  #fillers = 0;
  #isEnding = false;
  #isRepaired = false;
  #listsEveryClass = false;

  constructor(shared: Shared, program: Program, name: string) {
    this.#shared = shared;
    this.#program = program;
    this.#name = name;
    this.#history = new History(program);
    this.#handler = runInThisContext(sourceOf(program));
    this.#root = shared.client.tasks.type<Input, string>(name).handle(ROOT_ID);
  }

  async finish(): Promise<History> {
    const { attempts = 1, earlyMessages = [], retries = [] } = this.#program;
    const history = this.#history;
    const type = this.#shared.client.tasks.type<Input, string>(this.#name);
    const submitter = this.#shared.eagerStart ? await this.#startWorker() : type;
    if (submitter !== type) await this.#sleep(this.#shared.client, REPORT_MS);
    await submitter.submit({ round: 0 }, { id: ROOT_ID, attempts });
    for (const name of earlyMessages) this.#send(name);
    await this.#sending;
    if (submitter === type) await this.#startWorker();
    void this.#watchProgress();
    for (const planned = [...retries]; ;) {
      const error = await this.#outcome(this.#root);
      if (error?.code !== "TASK_FAILED") break;
      history.failures.push({ time: history.note(`FAILED: ${error.message}`), text: error.message });
      await this.#finishUpgrade();
      if (!(await this.#repair(() => this.#onFailure(error.message, planned)))) break;
    }
    // Children outlive their parent. This loop also visits the runs that are added meanwhile.
    const awaited = new Set([ROOT_ID]);
    if (history.ofKind(history.calls, "call", "spawn").length > 0) await this.#sleep(this.#shared.client, QUIET_MS);
    // A late cancellation reopens a failed task.
    this.#isEnding = true;
    await this.#injecting;
    if (history.cancellations.length > 0) await this.#outcome(this.#root);
    for (const { taskId } of history.runs) {
      if (!awaited.has(taskId)) await this.#outcome(type.handle(taskId));
      awaited.add(taskId);
    }
    this.#ended.abort();
    await Promise.all([this.#sending, this.#injecting]);
    // A worker reports unreceived messages only after the task's outcome is visible.
    if (history.messages.length > 0) await this.#sleep(this.#shared.client, REPORT_MS);
    // A running step rejects only when its function has ended.
    if (history.holds.some(({ end }) => end === undefined)) await this.#sleep(this.#shared.client, 2 * QUIET_MS);
    for (const worker of this.#workers) worker.kill();
    await readFinalState(this.#shared.client, type, history);
    return history;
  }

  /** Returns whether the task runs again. */
  async #onFailure(text: string, planned: { readonly from?: number }[]): Promise<boolean> {
    const [root, history] = [this.#root, this.#history];
    if (text.startsWith(`the task ${ROOT_ID} failed: ${CLEANUP_FAILED}`)) return await retryCleanup(root, history);
    if (this.#program.cancelsFailed && history.failures.length === 1 && (await cancelFailedTask(root, history)))
      return true;
    return await retryTask(root, history, text, planned);
  }

  #outcome(handle: TaskHandle<string>): Promise<QuorateError | null> {
    return handle.result({ signal: this.#ended.signal }).then(
      () => null,
      (error: QuorateError) => error,
    );
  }

  #isRelease(worker: number): boolean {
    const { deploys } = this.#program;
    if (deploys === "upgrade") return worker === 0;
    return deploys !== undefined && worker % 2 === +(deploys === "tree first");
  }

  /** Release 0.10 can give a retried call the step of another. */
  async #finishUpgrade(): Promise<void> {
    if (this.#program.deploys !== "upgrade") return;
    this.#injecting = this.#injecting.then(
      () => this.#workers.length > 1 || this.#inject({ kind: "drain", atCall: 0 }),
    );
    await this.#injecting;
  }

  async #startWorker(): Promise<TaskType<Input, string>> {
    const { cluster, library, plant, eagerStart } = this.#shared;
    const { attempts = 1, schema, hasRate, deploys, cacheMs } = this.#program;
    const releases = this.#isRelease(this.#workers.length) ? (cluster.releases ?? assert.fail(NO_RELEASE)) : undefined;
    const release = releases?.[deploys === "upgrade" ? "unmarked" : "latest"];
    const logger = loggerFor(this.#history);
    const options = { sessionTtlMs: SESSION_TTL_MS, logger };
    const q = await (release ? release.connect(options) : cluster.connect({ ...options, ...library.clientOptions }));
    if (cacheMs !== undefined) limitRunCache(q.store, { ...DEFAULT_LIMITS, minSteps: 1, maxAgeMs: cacheMs });
    if (this.#program.deploys) this.#history.note(`WORKER of the ${release ? "release" : "tree"}`);
    // In the test cluster of 0.5 and earlier, the clock of a late client is behind, which would move its timeouts.
    q.store.clock.wallClock = () => this.#shared.client.store.clock.wallClock();
    const errors = defineErrors((release ?? library).NonRetryableError);
    const handler = async (input: Input, given: RunningTask): Promise<string> => {
      if (given.id.startsWith(FILLER)) return await this.#sleep(q, 10).then(() => FILLER);
      const task = plant?.(given, host.history) ?? given;
      const probe = new Probe(host, input, task);
      // A handler that reads `task.fence` outside steps is not cached.
      const attempt = attemptOf(given) as { readonly fence: bigint };
      const { fence } = attempt;
      try {
        const result = await this.#handler(input, task, probe);
        if (attempt.fence !== fence) host.history.note(CONTINUED);
        return result;
      } catch (error) {
        probe.end("throw", (error as Error).message);
        throw error;
      }
    };
    const validate = (input: unknown): { value: Input } => {
      const { site, round } = input as Input;
      const hasRun = this.#history.runs.some(({ scope }) => scope.startsWith(site ? `${site}~` : `r${round}`));
      return { value: { ...(input as Input), fee: SCHEMAS[schema ?? "constant"][+hasRun] } };
    };
    const type = q.tasks.define<Input, string>(this.#name, handler, {
      attempts,
      retry: () => 20,
      errors: [...errors.declared, ...(this.#listsEveryClass ? [errors.Unlisted] : [])],
      ...(hasRate && { perType: { rate: { limit: 100_000, windowMs: 60_000 } } }),
      ...(schema && { schema: { "~standard": { version: 1, vendor: "generated", validate } } }),
    });
    const host: Host = {
      history: this.#history,
      errors,
      type,
      isOldRelease: release !== undefined && deploys === "upgrade",
      number: this.#workers.length,
      listsEveryClass: this.#listsEveryClass,
      lock: (name) => q.lock(name),
      sleep: (ms, signal) => this.#sleep(q, ms, signal),
      onFirstCall: (at) => host.history === this.#history && this.#onFirstCall(at),
    };
    const worker = type.start({ concurrency: 8, ...(eagerStart && { eagerStart }) });
    worker.on("failed", ({ id, reason }) => {
      if (id !== ROOT_ID) host.history.childFailures.push({ text: reason });
    });
    this.#workers.push({
      kill: () => {
        host.history = new History(this.#program);
        // The library keeps the logger of a client that was never closed.
        logger.warn = ignore;
        cluster.program(q).kill();
      },
      drain: () => worker.drain({ timeoutMs: DRAIN_MS }).catch(except("TIMEOUT")),
    });
    if (eagerStart) void this.#submitBursts(q, type);
    return type;
  }

  /** A large burst exceeds the free handlers, and forms a backlog. */
  async #submitBursts(q: Quorate, type: TaskType<Input, string>): Promise<void> {
    const { random } = this.#shared;
    const submit = () => type.submit({}, { id: `${FILLER}${this.#fillers++}`, priority: random.below(10) });
    for (let burst = 0; burst < BURSTS; burst++) {
      await this.#sleep(q, REPORT_MS + random.below(50));
      if (this.#ended.signal.aborted) return;
      await Promise.all(Array.from({ length: burst % 3 === 2 ? 12 : 3 }, submit));
    }
  }

  #onFirstCall(at: string): void {
    const after = (ms: number, act: () => unknown): void =>
      void this.#sleep(this.#shared.client, ms).then(() => this.#ended.signal.aborted || act());
    const instruction = this.#history.instructionAt(at);
    if (instruction && "sentAfterMs" in instruction)
      after(instruction.sentAfterMs, () => this.#send(this.#history.nameAt(at) ?? ""));
    this.#calls++;
    for (const fault of this.#program.faults ?? []) {
      const { atCall, delayMs = 0 } = fault;
      if (atCall === this.#calls)
        after(delayMs, () => (this.#injecting = this.#injecting.then(() => this.#inject(fault))));
    }
  }

  async #inject(fault: Fault): Promise<void> {
    const { kind } = fault;
    if (kind === "wake") {
      await this.#root.wake();
      return;
    }
    if (kind === "rewind") return await this.#repair(() => rewindTask(this.#root, this.#history, fault));
    if (kind === "cancel" && this.#isEnding) return;
    this.#history.faults.push({ kind, time: this.#history.note(kind.toUpperCase()) });
    if (kind === "cancel") {
      await cancelTask(this.#root, this.#history);
      return;
    }
    await Promise.all([this.#workers.at(-1)?.[kind](), this.#startWorker()]);
  }

  /** Follows the advice of a postponed task: deploys the guard, and lists the class that a replay has lacked. */
  async #deployRepair(): Promise<void> {
    const lacksClass = this.#history.lossyReads.length > 0 && !this.#listsEveryClass;
    if (!lacksClass && (this.#isRepaired || this.#program.change === undefined)) return;
    this.#isRepaired = true;
    this.#listsEveryClass ||= lacksClass;
    await (this.#injecting = this.#injecting.then(() => this.#inject({ kind: "drain", atCall: 0 })));
  }

  /** Retries and rewinds run one at a time, so that the step that one selects is still there. */
  #repair<T>(act: () => Promise<T>): Promise<T> {
    const repairing = this.#repairing.then(act);
    this.#repairing = repairing;
    return repairing;
  }

  #send(name: string): void {
    this.#sending = this.#sending.then(async () => {
      const id = `m${this.#history.messages.length}`;
      const message: Message = { id, name, time: this.#history.note(`SEND ${id} to ${name}`) };
      this.#history.messages.push(message);
      // A request does not say when it is stored, but a message with its ID does. Its answer is read at the end.
      if (name.endsWith("?")) this.#root.request(name, id, { id, signal: this.#ended.signal }).catch(ignore);
      const sent = await this.#root.send(name, id, { id }).catch(except("TASK_FINISHED"));
      if (sent) message.acceptedAt = this.#history.trace.length + 0.5;
    });
  }

  async #watchProgress(): Promise<void> {
    const history = this.#history;
    const progress = (): number => this.#calls + history.executions.length + history.retries.length;
    let fedAt = -1;
    for (let quietMs = 0; quietMs < STUCK_MS && history.trace.length < MAX_EVENTS;) {
      const [before, events] = [progress(), history.trace.length];
      await this.#sleep(this.#shared.client, QUIET_MS);
      if (this.#ended.signal.aborted) return;
      quietMs = progress() === before ? quietMs + QUIET_MS : 0;
      if (quietMs > 2 * SESSION_TTL_MS && history.waitsForDeploy) break;
      if (history.isPostponed && !history.mayBeUnmarked) await this.#deployRepair();
      if (history.trace.length > events || events === fedAt) continue;
      const last = history.runs.findLast(({ taskId }) => taskId === ROOT_ID);
      for (const { at, run } of history.ofKind(history.calls, "receive", "request")) {
        const isOpen = run === last && !history.results.some((each) => each.run === run && each.at === at);
        if (isOpen && !("timeoutMs" in (history.instructionAt(at) ?? {}))) this.#send(history.nameAt(at) ?? "");
      }
      await this.#sending;
      fedAt = history.trace.length;
    }
    this.#ended.abort();
  }

  #sleep({ store }: Quorate, ms: number, signal?: AbortSignal): Promise<void> {
    const { random, jitterMs = 0 } = this.#shared;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      signal?.addEventListener("abort", () => reject(signal.reason));
      store.clock.after(ms + random.fraction() * jitterMs, resolve);
    });
  }
}

function loggerFor(history: History): Logger {
  const warn: Logger["warn"] = ({ code, scope }, text) => {
    if (scope === "process" || typeof code !== "string" || !code.startsWith("QUORATE_")) return;
    history.warnings.push({ code, text, time: history.note(`WARNING ${code}`) });
  };
  return { debug: ignore, info: ignore, warn, error: ignore };
}

function ignore(): void {}

function except(code: string): (error: QuorateError) => undefined {
  return (error) => {
    if (error.code !== code) throw error;
  };
}
