/**
 * Runs a complete member in a worker thread of the application's process.
 *
 *     application thread                                member thread
 *     EmbeddedStore ── PortChannel ═══ call port ═══    PortServer ── interceptor ── services ── replica
 *     MemberThread ─────────── lifecycle messages ──    worker.ts
 *
 * The member has its own event loop, so it keeps its leadership and leases even if the application blocks its event
 * loop.
 *
 * A member that fails reports the reason and does not crash the application. An idle member does not keep the process
 * alive. A member that is stopped transfers leadership first. This module must not depend on the meaning of individual
 * calls.
 */
import type { MessagePort, Worker } from "node:worker_threads";
import { storeErrors } from "../client/connection/errors.ts";
import type { Logger } from "../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../errors.ts";
import type { MemberOptions } from "../server/member/member-options.ts";
import { type FromThread, STOP, type ThreadConfig, type ToThread } from "../server/member/thread/protocol.ts";
import { deserializeError } from "../server/member/thread/serialized-error.ts";
import { loggerForDataDir } from "../shared/arguments/data-dir-logger.ts";
import { loggerOf } from "../shared/arguments/log-entry.ts";
import { cutAtKeyText } from "../shared/arguments/secret-text.ts";
import { emitOnce, logSafely } from "../shared/arguments/warning.ts";
import { nodeClock } from "../shared/node/clock.ts";
import { stayAlive } from "../shared/node/hold-process.ts";
import { nullLogger } from "../shared/node/logger.ts";
import { nodeFlags } from "../shared/node/memory-limit.ts";
import { outsideTrace } from "../shared/tracing/context.ts";
import { withOptionNames } from "./options.ts";

/** The shutdown timeout. It is longer than a member needs to transfer leadership and finish its pending writes. */
const STOP_TIMEOUT_MS = 15_000;
const HEAP_REMEDY =
  "start Node with a larger --max-old-space-size, then delete data or lower quotaBackendBytes and historyBudgetBytes";

/**
 * The logger that is used if the application has none, so that a full disk or a stopped member does not go unnoticed.
 */
const WARNING_LOGGER: Logger = {
  ...nullLogger,
  error: (_fields, message) => emitOnce(message, "QUORATE_MEMBER_ERROR"),
};

export class MemberThread {
  readonly dataDir: string;
  /**
   * The application's end of the message port for calls. `EmbeddedStore` refs it only while busy, so that an idle
   * member does not keep the process alive.
   */
  readonly calls: MessagePort;
  readonly #worker: Worker;
  readonly #logger: Logger;
  readonly #exited = Promise.withResolvers<void>();
  readonly #started = Promise.withResolvers<void>();
  #onFailed: ((reason: QuorateError) => void) | null = null;
  /** The reason why the member failed or is about to exit unexpectedly. Null if it has not failed. */
  #reason: QuorateError | null = null;
  #stopping: Promise<void> | null = null;
  #hasStarted = false;

  /**
   * Resolves once the member is running, whether or not it has reached its peers.
   * @throws QuorateError for a problem with the options, the data directory or the cluster; `ABORTED`; `MEMBER_FAILED`
   */
  static async start(
    options: MemberOptions,
    signal?: AbortSignal,
    socketPath: string | null = null,
  ): Promise<MemberThread> {
    const { WORKER_SCRIPT } = await import("../server/member/thread/worker-script.ts");
    if (signal?.aborted === true) throw storeErrors.aborted("start", signal.reason);
    const thread = new MemberThread(WORKER_SCRIPT, options, socketPath);
    const onAbort = (): void => thread.#terminate(storeErrors.aborted("start", signal?.reason));
    signal?.addEventListener("abort", onAbort, { once: true });
    try {
      await stayAlive(thread.#started.promise);
    } finally {
      signal?.removeEventListener("abort", onAbort);
    }
    return thread;
  }

  private constructor(script: URL | string, { logger, ...options }: MemberOptions, socketPath: string | null) {
    // Load the module lazily, because every application that imports the library loads this file.
    const { MessageChannel } = process.getBuiltinModule("node:worker_threads");
    const { port1, port2 } = outsideTrace(() => new MessageChannel());
    const config: ThreadConfig = {
      options,
      logs: logger !== undefined,
      nodeFlags: nodeFlags(),
      calls: port2,
      socketPath,
    };
    this.dataDir = options.dataDir;
    this.calls = port1;
    const sink = logger === undefined ? WARNING_LOGGER : loggerOf((...entry) => logSafely(logger, ...entry));
    this.#logger = loggerForDataDir(options.dataDir, sink);
    this.#worker = launch(script, config);
    this.#worker.on("message", (message: FromThread) => this.#handleMessage(message));
    // Emitted for an uncaught error in the thread, for example if the script could not be loaded or the heap ran out.
    this.#worker.on("error", (error) =>
      this.#fail(this.#failureError(isError(error) ? error : new Error(String(error)))),
    );
    this.#worker.on("exit", (code) => this.#onExit(code));
    this.#worker.unref();
    // A thread that dies closes the port before it reports the reason. Ref the worker, because pending calls cannot
    // keep the process alive once the port is closed.
    port1.once("close", () => this.#worker.ref());
  }

  /** Calls `handle` once if the member exits without `stop` having been called. */
  onFailed(handle: (reason: QuorateError) => void): void {
    this.#onFailed = handle;
    if (this.#reason !== null) handle(this.#reason);
  }

  /**
   * Stops the member gracefully, transferring leadership first. After a timeout the thread is terminated, which loses
   * no acknowledged write.
   */
  stop(): Promise<void> {
    this.#stopping ??= stayAlive(this.#stop());
    return this.#stopping;
  }

  /** Blocks until the requests in flight on the Unix socket have finished. Intended for the process's `exit` event. */
  drainSocketSync(): void {
    if (this.#reason !== null || this.#stopping !== null) return;
    const drained = new Int32Array(new SharedArrayBuffer(4));
    this.#worker.postMessage({ drained } satisfies ToThread);
    Atomics.wait(drained, 0, 0, STOP_TIMEOUT_MS);
  }

  async #stop(): Promise<void> {
    this.#onFailed = null;
    this.#worker.postMessage(STOP);
    const timeoutError = new Error(
      `shutdown timed out after ${STOP_TIMEOUT_MS / 1000} s; acknowledged writes are safe`,
    );
    const timer = nodeClock.after(STOP_TIMEOUT_MS, () => this.#terminate(this.#failureError(timeoutError)));
    await this.#exited.promise;
    timer.cancel();
  }

  #handleMessage(message: FromThread): void {
    switch (message.is) {
      case "started":
        this.#hasStarted = true;
        return this.#started.resolve();
      case "refused": {
        const { error } = message;
        const refused = deserializeError({ ...error, message: withOptionNames(error.message) });
        return this.#fail(refused instanceof QuorateError ? refused : this.#failureError(refused, "cannot start"));
      }
      case "failed":
        return this.#fail(this.#failureError(deserializeError(message.error)));
      case "log":
        return this.#logger[message.level](message.fields, message.message);
    }
  }

  #terminate(reason: QuorateError): void {
    this.#fail(reason);
    void this.#worker.terminate();
  }

  /** Records and reports a failure. Only the first reason is kept, because later failures are its consequences. */
  #fail(reason: QuorateError): void {
    if (this.#reason !== null) return;
    this.#reason = reason;
    const wasStopping = this.#stopping !== null;
    this.#onFailed?.(reason);
    this.#onFailed = null;
    // A failure during startup is not logged, because `start` rejects with it.
    if (this.#hasStarted) this.#logger.error({}, `${wasStopping ? "could not stop cleanly: " : ""}${reason.message}`);
  }

  #onExit(code: number): void {
    if (this.#stopping === null) this.#fail(this.#failureError(new Error(`its thread exited with code ${code}`)));
    // Reject only after the thread has exited, because the data directory is locked until then.
    if (this.#reason !== null) this.#started.reject(this.#reason);
    this.calls.close();
    this.#exited.resolve();
  }

  #failureError(cause: Error, description = "has stopped"): QuorateError {
    const isOutOfMemory = "code" in cause && cause.code === "ERR_WORKER_OUT_OF_MEMORY";
    const message = `the member in ${this.dataDir} ${description}: ${cause.message}${isOutOfMemory ? `; ${HEAP_REMEDY}` : ""}`;
    return new QuorateError("MEMBER_FAILED", GrpcStatus.internal, cutAtKeyText(message), { cause });
  }
}

/**
 * Runs the bundled script. Passing the script to `eval` directly would parse it twice, and leave it unnamed in stack
 * traces.
 */
const LOADER = `
  const { workerData } = process.getBuiltinModule("node:worker_threads");
  process.getBuiltinModule("node:vm").compileFunction(workerData.script, [], { filename: "quorate-member.js" })();
`;

function launch(script: URL | string, config: ThreadConfig): Worker {
  const isBundled = typeof script === "string";
  const { Worker } = process.getBuiltinModule("node:worker_threads");
  return new Worker(isBundled ? LOADER : script, {
    eval: isBundled,
    name: "quorate-member",
    workerData: isBundled ? { ...config, script } : config,
    transferList: [config.calls],
    // Do not inherit the application's Node flags, such as `--eval`, `--input-type` and `--import`, because they are
    // meant for the application's code.
    execArgv: [],
  });
}
