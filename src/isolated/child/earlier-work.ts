/**
 * Tells whether work that earlier calls have left in this process can have caused an uncaught error.
 *
 * Anything that was open when a call began may be such work. A connection stays open for all calls, though, so beside one
 * the work must also have run. Node numbers promises, timers and sockets in the order of their creation, which shows that.
 * The async context does not, because a pooled connection keeps that of the call that opened it.
 */
import { AsyncResource, createHook, executionAsyncId, executionAsyncResource } from "node:async_hooks";
import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import { runtime } from "../../shared/node/runtime.ts";

export class EarlierWork {
  /** The input, standard output and standard error. */
  readonly #ownResources = process.getActiveResourcesInfo().filter((type) => /^(Pipe|TTY)Wrap$/.test(type)).length;
  /** Lower async IDs belong to the module. */
  #firstCallId = 0;
  #callId = 0;
  #wasOpen = false;
  #isObserving = false;
  #hasRun = false;
  /** A timer of the module may flush what earlier calls have buffered. */
  #isInModuleTimer = false;

  onCallStart(): void {
    const isFirst = this.#firstCallId === 0;
    // Bun lists no resources, and Deno only some.
    if (runtime() !== "Node") {
      [this.#firstCallId, this.#wasOpen] = [1, !isFirst];
      return;
    }
    this.#callId = new AsyncResource("quorate.call").asyncId();
    if (isFirst) this.#firstCallId = this.#callId;
    const resources = process.getActiveResourcesInfo();
    const isOpen = resources.length > this.#ownResources;
    this.#wasOpen = isOpen && !isFirst;
    this.#hasRun = false;
    if (!this.#isObserving && isOpen && (isFirst || resources.includes("TCPSocketWrap"))) this.#observe();
  }

  /** Call it while Node reports the error, when the async ID is that of the rejected promise or the throwing callback. */
  mayHaveThrown(): boolean {
    if (!this.#wasOpen) return false;
    return !this.#isObserving || this.#hasRun || this.#isInModuleTimer || executionAsyncId() < this.#callId;
  }

  /** The hook slows every promise, so a child has it only if it needs it. */
  #observe(): void {
    this.#isObserving = true;
    const timer = setTimeout(() => undefined);
    clearTimeout(timer);
    const before = (id: number): void => {
      if (id >= this.#callId) return;
      if (id > this.#firstCallId) this.#hasRun = true;
      else if (!this.#isInModuleTimer && executionAsyncResource() instanceof timer.constructor) {
        this.#isInModuleTimer = true;
        setImmediate(() => (this.#isInModuleTimer = false));
      }
    };
    // Without `init`, promises get no IDs.
    createHook({ init: () => undefined, before }).enable();
  }
}
