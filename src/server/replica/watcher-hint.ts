/**
 * Sends the leader a hint about whether this member has watchers. A member without watchers needs prompt replication
 * only for its own requests.
 *
 * The hint is a forward frame (`forward-frame.ts`). A leader assumes that a member has watchers until it receives one.
 */
import type { Status } from "../consensus/engine.ts";
import { FrameKind } from "../peers/transport.ts";
import type { ReplicaOptions } from "./options.ts";

/**
 * The absence of watchers is reported only after this delay, so that short-lived watchers do not cost two messages
 * each.
 */
const LINGER_MS = 1_000;

export class WatcherHint {
  readonly #options: Pick<ReplicaOptions, "transport" | "group">;
  #watchedUntil: number = Number.NEGATIVE_INFINITY;
  #sentEpoch = 0;
  #sent = true;

  constructor(options: Pick<ReplicaOptions, "transport" | "group">) {
    this.#options = options;
  }

  update({ role, leader, epoch }: Status, watchers: number, now: number): void {
    if (watchers > 0) this.#watchedUntil = now + LINGER_MS;
    const present = now < this.#watchedUntil;
    if (role === "leader" || leader === 0n || (epoch === this.#sentEpoch && present === this.#sent)) return;
    const { transport, group } = this.#options;
    if (!transport.send(leader, group, FrameKind.forward, [Uint8Array.of(Number(present))], false)) return;
    this.#sentEpoch = epoch;
    this.#sent = present;
  }

  /** Causes the hint to be resent, because the last one may have been lost with the old connection. */
  linkReplaced(): void {
    this.#sentEpoch = 0;
  }
}
