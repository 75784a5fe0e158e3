/** Implements the client side of the wait queue in `scripts/queue.ts`. */
import { nodeClock } from "../../../shared/node/clock.ts";
import { hasCode, type OperationContext } from "../../context/operation-context.ts";
import { mismatch } from "../../coordination/errors.ts";
import type { Claim, ClaimRequest, Grant } from "../../drivers/driver.ts";
import type { Script } from "./connection/connection.ts";
import type { Context } from "./context.ts";
import { Listener } from "./notifications.ts";

/** The scripts and keys of a lock, semaphore or election. The `renew` script is passed only the last of `keys`. */
export interface Resource {
  readonly keys: readonly string[];
  readonly acquire: Script;
  readonly renew: Script;
  readonly release: Script;
}

type AcquireReply = string | null | readonly [fence: string, checkInMs: number] | readonly ["limit", stored: string];

/** One waiter or holder on the server. */
export class QueueEntry implements Claim {
  readonly id: string;
  /** The acquire request in flight. */
  pending: Promise<unknown> | null = null;
  readonly #context: Context;
  readonly #resource: Resource;
  readonly #description: string;
  readonly #args: readonly string[];
  #mayBeStored = false;

  /** @param args the label and the further arguments of the acquire script */
  constructor(context: Context, resource: Resource, request: ClaimRequest, args: readonly string[]) {
    this.id = context.newId();
    this.#context = context;
    this.#resource = resource;
    this.#description = request.description;
    this.#args = [this.id, String(context.ttlMs), request.blocking ? "wait" : "try", ...args];
  }

  async acquire(ctx: OperationContext): Promise<Grant | null> {
    const { ttlMs, wakeUps } = this.#context;
    for (;;) {
      ctx.throwIfDone();
      const listener = new Listener(wakeUps, this.id);
      // The listener is disposed in `finally`, because `using` is slow in Node 24.
      try {
        const sentAt = nodeClock.now();
        const reply = await this.#send();
        if (reply === null) return null;
        if (typeof reply === "string") return this.#grant(reply, sentAt);
        const [fence, detail] = reply;
        if (typeof detail === "string") throw mismatch(this.#description, `${detail} permits`, `${this.#args.at(-1)}`);
        const granted = await listener.next(Math.min(detail + 1, ttlMs / 3), ctx);
        // A grant expires one TTL after this request was sent. If a third of the TTL has already passed, send another
        // request to extend it first.
        if (granted === fence && nodeClock.now() - sentAt < ttlMs / 3) return this.#grant(fence, sentAt);
      } finally {
        listener[Symbol.dispose]();
      }
    }
  }

  async release(): Promise<void> {
    if (this.#mayBeStored) await this.#context.connection.run(this.#resource.release, this.#resource.keys, [this.id]);
  }

  async #send(): Promise<AcquireReply> {
    this.pending = this.#context.connection.run(this.#resource.acquire, this.#resource.keys, this.#args);
    try {
      const reply = (await this.pending) as AcquireReply;
      this.#mayBeStored ||= reply !== null;
      return reply;
    } catch (error) {
      this.#mayBeStored ||= hasCode(error, "OUTCOME_UNKNOWN");
      throw error;
    } finally {
      this.pending = null;
    }
  }

  #grant(fence: string, sentAt: number): Grant {
    return { fence: BigInt(fence), lease: { ttlMs: this.#context.ttlMs, sentAt, renew: () => this.#renew() } };
  }

  async #renew(): Promise<boolean> {
    const { renew, keys } = this.#resource;
    return (await this.#context.connection.run(renew, keys.slice(-1), [this.id, String(this.#context.ttlMs)])) === 1;
  }
}
