/** One contender for a Lease. Every write is conditional on the version read, so its calls may overlap and be repeated. */

import { nodeIdentity } from "../../client/connection/node-identity.ts";
import { processLabel } from "../../client/connection/process-identity.ts";
import { isRetryable, type OperationContext } from "../../client/context/operation-context.ts";
import type { ClaimRequest, Grant, LeaderClaim } from "../../client/drivers/driver.ts";
import { leaseLost } from "../../client/drivers/errors.ts";
import { InvariantViolation, type QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { RequestOptions } from "./api.ts";
import {
  type HolderRecord,
  holderOf,
  isDisposable,
  type LeaseObject,
  microTime,
  versionOf,
  withCancellation,
  withHolder,
} from "./layout.ts";
import type { LeaseResource, LeaseState } from "./lease-resource.ts";

/** client-go compares `renewTime` in whole seconds, so it can miss a renewal and take over up to a second early. */
const CLIENT_GO_MARGIN_MS = 1_000;
/** The annotations of a Lease are limited to 256 KiB, and may hold both a label and a leader's value. */
const MAX_VALUE_BYTES = 100 * 1024;

export class LeaseClaim implements LeaderClaim {
  readonly #resource: LeaseResource;
  readonly #request: ClaimRequest;
  readonly #durationSeconds: number;
  readonly #identity: string;
  /** Wall time minus monotonic time, so that `renewTime` advances even if the wall clock is set back. */
  readonly #clockOffset = Date.now() - nodeClock.now();
  /** The Lease after this claim's last known write. Keeping it saves a read before the next write. */
  #written: LeaseObject | null = null;
  /** The Lease that an acquiring write was based on, if the outcome of that write is unknown. */
  #unconfirmed: LeaseObject | null = null;
  #fence = 0n;
  /** Whether a write that releases the Lease may have been applied without a response that says so. */
  #mayBeReleased = false;
  #wasMissing = false;

  constructor(resource: LeaseResource, request: ClaimRequest, durationSeconds: number) {
    this.#resource = resource;
    this.#request = request;
    this.#durationSeconds = durationSeconds;
    // With the default label, the prefix is the host name alone: tools read it as the pod's name, as with client-go.
    const isPrefix = /^[!-~]{1,80}$/.test(request.value) && request.value !== processLabel(nodeIdentity());
    this.#identity = `${isPrefix ? request.value : nodeIdentity().host}_${request.id}`;
  }

  async acquire(ctx: OperationContext): Promise<Grant | null> {
    this.#checkSize(this.#request.value);
    // Read the Lease first, because the list request that starts a watch may have to wait for the server's cache.
    for (;;) {
      const state = await this.#resource.read(ctx);
      if (!this.#isAvailable(state)) {
        this.#request.waiting();
        return this.#request.blocking ? await this.#takeWhenFree(ctx) : null;
      }
      const grant = await this.#take(state.lease, ctx);
      if (grant !== null) return grant;
    }
  }

  async proclaim(value: string, ctx: OperationContext): Promise<boolean> {
    this.#checkSize(value);
    return await this.#renew(ctx, { signal: ctx.signal }, value);
  }

  async release(ctx: OperationContext): Promise<void> {
    if (this.#written === null && this.#unconfirmed === null) return;
    try {
      let lease = this.#written ?? (await this.#resource.read(ctx)).lease;
      while (!(await this.#leave(lease, ctx))) ({ lease } = await this.#resource.read(ctx));
      this.#wasMissing = !this.#mayBeReleased && this.#ownRecord(lease) === null;
    } finally {
      this.#mayBeReleased = true;
    }
  }

  async lossAtRelease(): Promise<QuorateError | null> {
    return this.#wasMissing ? leaseLost(this.#request.description, "its Lease was deleted or taken over") : null;
  }

  /**
   * Whether the Lease is free or already held by this claim, as it is if the response to this claim's write was lost.
   */
  #isAvailable({ holder }: LeaseState): boolean {
    return holder === null || holder.record.holderIdentity === this.#identity;
  }

  async #takeWhenFree(ctx: OperationContext): Promise<Grant> {
    for await (const state of this.#resource.follow(ctx)) {
      const isAvailable = this.#isAvailable(state);
      if (!isAvailable) this.#request.waiting();
      const grant = isAvailable ? await this.#take(state.lease, ctx) : null;
      if (grant !== null) return grant;
    }
    throw new InvariantViolation("following a Lease ends only with an error");
  }

  async #take(lease: LeaseObject, ctx: OperationContext): Promise<Grant | null> {
    ctx.throwIfDone();
    const { primitive } = this.#resource;
    const sentAt = nodeClock.now();
    const time = microTime(this.#clockOffset + sentAt);
    const record = {
      holderIdentity: this.#identity,
      leaseDurationSeconds: this.#durationSeconds,
      acquireTime: time,
      renewTime: time,
      value: this.#request.value,
    };
    // If an earlier write succeeded but its response was lost, keep its fencing token, which observers have already
    // seen.
    const fence = this.#ownRecord(lease) === null ? undefined : holderOf(lease, primitive)?.fence;
    const onRepeat = (): void => {
      this.#unconfirmed = lease;
    };
    try {
      // The write is not aborted with `ctx`, because `release` needs to know its outcome.
      this.#written = await this.#resource.write(withHolder(lease, primitive, record, fence), { onRepeat });
    } catch (error) {
      if (isRetryable(error)) this.#unconfirmed = lease;
      throw error;
    }
    if (this.#written === null) return null;
    this.#fence = fence ?? versionOf(this.#written);
    const renew = (renewalCtx: OperationContext, overdue: boolean): Promise<boolean> =>
      this.#renew(renewalCtx, { signal: renewalCtx.signal, renewal: { overdue } });
    return {
      fence: this.#fence,
      lease: { ttlMs: this.#durationSeconds * 1_000, sentAt, marginMs: CLIENT_GO_MARGIN_MS, renew },
    };
  }

  async #renew(ctx: OperationContext, options: RequestOptions, value?: string): Promise<boolean> {
    const startedAt = this.#clockOffset + nodeClock.now();
    // Overlapping renewals conflict with each other. A write that was sent after this call began has done its job, and
    // writing again would only make the next one conflict.
    const isDone = (own: HolderRecord | null): boolean =>
      value === undefined && own !== null && Date.parse(own.renewTime) >= startedAt;
    for (let lease = this.#written; lease !== null; { lease } = await this.#resource.read(ctx, options)) {
      const own = this.#ownRecord(lease);
      if (own === null) break;
      this.#remember(lease);
      if (isDone(own)) return true;
      const record = { ...own, renewTime: microTime(this.#clockOffset + nodeClock.now()), value: value ?? own.value };
      const written = await this.#resource.write(
        withHolder(lease, this.#resource.primitive, record, this.#fence),
        options,
      );
      if (written !== null) this.#remember(written);
      if (written !== null || isDone(this.#written && this.#ownRecord(this.#written))) return true;
    }
    return false;
  }

  /** Keeps the newest version, because responses may arrive out of order. */
  #remember(lease: LeaseObject): void {
    if (this.#written === null || versionOf(lease) > versionOf(this.#written)) this.#written = lease;
  }

  /**
   * Releases the Lease, or cancels this claim's unconfirmed write if that could still apply. Returns false if `lease`
   * is outdated.
   */
  async #leave(lease: LeaseObject, { signal }: OperationContext): Promise<boolean> {
    const resource = this.#resource;
    if (this.#ownRecord(lease) !== null) {
      const released = withHolder(lease, resource.primitive, null);
      const onRepeat = (): void => {
        this.#mayBeReleased = true;
      };
      // Keep the Lease if a write is unconfirmed: after a deletion, a delayed create request would succeed.
      if (isDisposable(released) && this.#unconfirmed === null)
        return await resource.remove(released, { signal, onRepeat });
      return (await resource.write(released, { signal, onRepeat })) !== null;
    }
    const canStillApply =
      this.#unconfirmed !== null && this.#unconfirmed.metadata.resourceVersion === lease.metadata.resourceVersion;
    return !canStillApply || (await resource.write(withCancellation(lease, this.#request.id), { signal })) !== null;
  }

  #ownRecord(lease: LeaseObject): HolderRecord | null {
    const record = holderOf(lease, this.#resource.primitive)?.record;
    return record?.holderIdentity === this.#identity ? record : null;
  }

  #checkSize(value: string): void {
    const bytes = Buffer.byteLength(JSON.stringify(value)) - 2;
    if (bytes <= MAX_VALUE_BYTES) return;
    const limit = `the label or value is ${bytes} bytes as JSON, limit is ${MAX_VALUE_BYTES}`;
    throw invalidArgument(`${this.#request.description}: ${limit}; store it elsewhere and publish a reference`);
  }
}
