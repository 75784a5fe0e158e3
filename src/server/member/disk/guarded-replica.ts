/**
 * A replica that serves linearizable reads and renews leases only while the member is sure to own its data directory.
 * A sole voter consults neither a peer nor its disk for them, so after a suspension it would not notice a successor.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";
import type { CallOptions } from "../../replica/interface.ts";
import type { ReplicaOptions } from "../../replica/options.ts";
import { GroupReplica } from "../../replica/replica.ts";
import type { Ownership } from "./ownership.ts";

type Done = (error: QuorateError | null) => void;

export class GuardedReplica extends GroupReplica {
  readonly #ownership: Ownership | null;
  readonly #options: Pick<ReplicaOptions, "environment" | "callTimeoutMs">;

  constructor(options: ReplicaOptions & { readonly ownership: Ownership | null }) {
    super(options);
    this.#ownership = options.ownership;
    this.#options = { environment: options.environment, callTimeoutMs: options.callTimeoutMs };
  }

  override linearize(done: Done, options: CallOptions = {}): void {
    if (this.#mayServe()) return super.linearize(done, options);
    this.#confirm((error) => (error === null ? super.linearize(done, options) : done(error)), options.timeoutMs);
  }

  override renewLease(id: LeaseId): Promise<number> {
    if (this.#mayServe()) return super.renewLease(id);
    return new Promise((resolve, reject) => {
      this.#confirm((error) => (error === null ? resolve(super.renewLease(id)) : reject(error)));
    });
  }

  #mayServe(): boolean {
    return this.#ownership?.isCurrent !== false || this.status().engine.membership.voters.length > 1;
  }

  #confirm(done: Done, timeoutMs: number = this.#options.callTimeoutMs): void {
    const timer = this.#options.environment.clock.after(timeoutMs, () => {
      wait?.cancel();
      const message = `this member could not confirm within ${timeoutMs} ms that it still owns its data directory; check the file system, and that no other process uses the directory`;
      done(new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message, { retryable: true }));
    });
    const wait = this.#ownership?.whenCurrent(() => {
      timer.cancel();
      done(null);
    });
  }
}
