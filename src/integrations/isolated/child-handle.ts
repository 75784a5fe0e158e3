/**
 * The worker's side of one child process.
 *
 *     loading ──▶ idle ◀──▶ busy
 *        └─────────┴─────────┴──▶ stopping
 */

import type { ChildProcess } from "node:child_process";
import { clearTimeout, setTimeout } from "node:timers";
import { reasonOf } from "../../client/context/error-message.ts";
import { UNAVAILABLE_CODE, UnavailableError } from "../../client/context/unavailable.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { warnOnce } from "../../shared/arguments/warning.ts";
import { afterLastOutput } from "../../shared/node/inherited-pipes.ts";
import { HAS_GROUPS, killGroup, killTree, TASKKILL_MS } from "../../shared/node/process-tree.ts";
import { runtime } from "../../shared/node/runtime.ts";
import { forwardModuleReport } from "../../shared/node/watch-mode.ts";
import type { Call } from "./call.ts";
import { FrameReader, frameOf } from "./frames.ts";
import { type Launched, launch } from "./launch.ts";
import type { Settings } from "./options.ts";
import { pack, unpack } from "./packed-errors.ts";
import { type Outcome, PIPES, type Request, STARTED, type ToChild, type ToParent } from "./protocol.ts";
import { replicate } from "./replicas.ts";

const IDLE_MS = 60_000;
/** Windows has no signals, so Node exits with this code where it would raise SIGABRT. */
const WINDOWS_ABORT_CODE = 134;

export interface ChildEvents {
  onLoaded(): void;
  onNotLoaded(cause: unknown): void;
  onIdle(): void;
  /** @param unstarted a call that the child never began, which another child can run */
  onGone(child: ChildHandle, unstarted: Call | null): void;
  onIdleDeath(error: Error): void;
}

export class ChildHandle {
  state: "loading" | "idle" | "busy" | "stopping" = "loading";
  readonly #settings: Settings;
  readonly #events: ChildEvents;
  readonly #process: ChildProcess;
  readonly #pipes: Launched["pipes"];
  readonly #reader = new FrameReader<ToParent>();
  readonly #gone = Promise.withResolvers<void>();
  #timer: NodeJS.Timeout | undefined;
  #call: Call | null = null;
  /** The calls that were sent, less those whose start the child has reported. Exact once its pipes have closed. */
  #unstarted = 0;
  #callsLeft: number;
  #isNew = true;
  /** The names in the module's export `classes`. */
  #classes: readonly string[] = [];
  #cause = "";

  constructor(settings: Settings, events: ChildEvents) {
    this.#settings = settings;
    this.#events = events;
    this.#callsLeft = settings.maxTasks;
    const { child, pipes } = launch(settings);
    this.#process = child;
    this.#pipes = pipes;
    pipes[PIPES.toParent]?.on("data", (chunk: Buffer) => this.#onData(chunk));
    child.on("error", (error) => {
      this.#cause ||= `could not start: ${error.message}`;
    });
    child.on("exit", () => child.pid !== undefined && killGroup(child.pid));
    afterLastOutput(child, [PIPES.toParent, PIPES.status], () => this.#onClose());
    pipes[PIPES.status]?.setEncoding("utf8").on("data", (text: string) => {
      const cause = text.replaceAll(STARTED, "");
      this.#unstarted -= text.length - cause.length;
      this.#cause ||= cause;
    });
    this.#after(settings.loadTimeoutMs, () =>
      this.#failLoading(new Error(`loading took longer than loadTimeoutMs (${settings.loadTimeoutMs})`)),
    );
  }

  run(call: Call): void {
    const missing = call.classes.names.find((name) => !this.#classes.includes(name));
    if (missing !== undefined) return call.refuse(classMissing(this.#settings.url, missing));
    try {
      this.#send(call.request);
    } catch (error) {
      call.reject(error);
      return;
    }
    this.#enter("busy");
    this.#call = call;
    this.#unstarted++;
    this.#callsLeft--;
    call.onDispatched(this.#isNew);
    this.#isNew = false;
    // An aborted child is never reused, because its handler may have left work or processes behind.
    call.onAbort = (reason) => this.#stop({ type: "abort", reason: pack(reason) });
  }

  checkAborted(): void {
    this.#call?.checkAborted();
  }

  /** Stops the child once it has no call. Resolves when it has ended. */
  retire(): Promise<void> {
    this.#callsLeft = 0;
    if (this.state === "idle" || this.state === "loading") this.#stop();
    return this.#gone.promise;
  }

  #onData(chunk: Buffer): void {
    try {
      for (const message of this.#reader.read(chunk)) this.#onMessage(message);
    } catch (error) {
      this.#cause ||= `sent an unreadable message (${reasonOf(error)}): do not write to file descriptor ${PIPES.toParent}`;
      this.#pipes[PIPES.toParent]?.destroy();
      this.#kill();
    }
  }

  #onMessage(message: ToParent): void {
    if (message.type === "request") this.#onRequest(message);
    else if (message.type === "imported") forwardModuleReport(message.report);
    else if (message.type === "ended") this.#onEnded(message.outcome, message.isNearLimit);
    else if (message.type === "notLoaded") this.#failLoading(unpack(message.error));
    else if (message.type === "loaded" && this.state === "loading") {
      this.#classes = message.classes;
      this.#events.onLoaded();
      this.#becomeIdle();
    }
  }

  #onRequest(request: Request): void {
    const [{ id }, call] = [request, this.#call];
    if (id === undefined) call?.notify(request);
    else if (call !== null) {
      void call
        .respond(request)
        .then((value) => this.#send({ type: "response", id, outcome: replicate(value, call.classes) }))
        .catch((error: unknown) => this.#send({ type: "response", id, outcome: { thrown: pack(error) } }));
    }
  }

  #onEnded(outcome: Outcome, isNearLimit: boolean): void {
    this.checkAborted();
    if (this.state === "stopping") {
      this.#send({ type: "stop" });
      return;
    }
    this.#call?.settle(outcome);
    this.#call = null;
    if (isNearLimit || this.#callsLeft <= 0) this.#stop();
    else this.#becomeIdle();
  }

  #becomeIdle(): void {
    this.#enter("idle");
    this.#after(IDLE_MS, () => this.#stop());
    this.#events.onIdle();
  }

  #failLoading(cause: unknown): void {
    if (this.state !== "loading") return;
    this.#stop();
    this.#events.onNotLoaded(cause);
  }

  #stop(message: ToChild = { type: "stop" }): void {
    this.#enter("stopping");
    this.#send(message);
    this.#after(this.#settings.killAfterMs, () => this.#kill());
  }

  #kill(): void {
    if (HAS_GROUPS) return this.#killFromOutside();
    // This makes the watchdog call `killOwnTree`, unless that thread has not started.
    this.#pipes[PIPES.setup]?.destroy();
    setTimeout(() => this.#killFromOutside(), 2 * TASKKILL_MS).unref();
  }

  #killFromOutside(): void {
    const { pid, exitCode, signalCode } = this.#process;
    if (pid !== undefined && exitCode === null && signalCode === null) killTree(pid);
  }

  #onClose(): void {
    const [state, call] = [this.state, this.#call];
    this.#enter("stopping");
    const message = `the child process for ${this.#settings.url} ${this.#cause || this.#describeExit()}`;
    const error = new QuorateError("PROCESS_DIED", GrpcStatus.aborted, message);
    const isRepeatable = state === "busy" && this.#unstarted > 0 && call?.mayRepeat === true;
    if (state === "loading") this.#events.onNotLoaded(error);
    else if (state === "idle" || isRepeatable) this.#events.onIdleDeath(error);
    else call?.reject(error);
    this.#events.onGone(this, isRepeatable ? call : null);
    this.#gone.resolve();
  }

  #describeExit(): string {
    const { exitCode, signalCode } = this.#process;
    const isAbort =
      process.platform === "win32"
        ? exitCode === WINDOWS_ABORT_CODE
        : signalCode === "SIGABRT" || signalCode === "SIGTRAP";
    if (isAbort) {
      const limit = `maxHeapMb is ${this.#settings.maxHeapMb ?? "not set"}`;
      return `ended with ${signalCode ?? `code ${exitCode}`}, as ${runtime()} does when its heap is out of memory (${limit}): see the worker's standard error`;
    }
    if (signalCode === null) return `exited with code ${exitCode}: return or throw instead of calling process.exit()`;
    if (signalCode === "SIGKILL") return "was killed with SIGKILL, by another process or the system's OOM killer";
    return `ended with ${signalCode}`;
  }

  /** An idle child does not keep the worker's process alive. */
  #enter(state: ChildHandle["state"]): void {
    this.state = state;
    clearTimeout(this.#timer);
    for (const handle of [this.#process, ...this.#pipes.filter((pipe) => pipe?.destroyed === false)]) {
      if (state === "idle") handle?.unref();
      else handle?.ref();
    }
  }

  #after(ms: number, action: () => void): void {
    this.#timer = setTimeout(action, ms).unref();
  }

  /** A failed write means that the child has ended, which `#onClose` reports. */
  #send(message: ToChild): void {
    const pipe = this.#pipes[PIPES.toChild];
    if (pipe?.writable === true) pipe.write(frameOf(message));
  }
}

/** Without the class, the child would return an instance as its JSON, which the worker cannot tell from plain data. */
function classMissing(url: string, name: string): UnavailableError {
  const problem = `isolated: ${url} lacks the client's class ${JSON.stringify(name)}`;
  const remedy = "export the client option classes from that module, under the name classes";
  warnOnce(`${problem}, so its work is given back without using attempts: ${remedy}`, "QUORATE_CLASS_NOT_REGISTERED");
  return Object.defineProperty(new UnavailableError(`${problem}: ${remedy}`), UNAVAILABLE_CODE, {
    value: "CLASS_NOT_REGISTERED",
  });
}
