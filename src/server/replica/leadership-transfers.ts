/**
 * Pending leadership transfer requests. A request succeeds when another member becomes leader, and fails if it is
 * refused or times out.
 */

import type { Clock, MemberId, Scheduled } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Refusal, Status } from "../consensus/engine.ts";

interface TransferRequest {
  readonly timer: Scheduled;
  readonly resolve: () => void;
  readonly reject: (error: QuorateError) => void;
}

export class Transfers {
  readonly #requests = new Map<number, TransferRequest>();
  readonly #clock: Clock;
  readonly #self: MemberId;

  constructor(clock: Clock, self: MemberId) {
    this.#clock = clock;
    this.#self = self;
  }

  add(id: number, timeoutMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(timeoutMs, () => this.#end(id, etcdErrors.timeout()));
      this.#requests.set(id, { timer, resolve, reject });
    });
  }

  refused(id: number, reason: Refusal): boolean {
    if (!this.#requests.has(id)) return false;
    this.#end(id, reason === "not leader" ? etcdErrors.notLeader() : etcdErrors.badLeaderTransferee());
    return true;
  }

  statusChanged({ leader }: Status): void {
    if (leader === 0n || leader === this.#self) return;
    for (const id of this.#requests.keys()) this.#end(id, null);
  }

  stop(): void {
    for (const id of this.#requests.keys()) this.#end(id, etcdErrors.serverStopped());
  }

  #end(id: number, error: QuorateError | null): void {
    const request = this.#requests.get(id);
    if (request === undefined) return;
    this.#requests.delete(id);
    request.timer.cancel();
    if (error === null) request.resolve();
    else request.reject(error);
  }
}
