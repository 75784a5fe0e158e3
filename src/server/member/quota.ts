/**
 * Refuses writes that would bring live data over the quota, and raises the NOSPACE alarm, so that all members refuse
 * them until there is room. History does not count: it is compacted by itself when it grows too large.
 */

import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Replica } from "../replica/interface.ts";
import { AlarmType } from "../state-machine/alarms.ts";
import { ownCommand } from "../state-machine/command.ts";

export class SpaceGuard {
  readonly #replica: Replica;
  readonly #quotaBytes: number;
  readonly #keyReserveBytes: number;
  #raising = false;

  constructor(replica: Replica, quotaBytes: number, keyReserveBytes = 0) {
    this.#replica = replica;
    this.#quotaBytes = quotaBytes;
    this.#keyReserveBytes = keyReserveBytes;
  }

  /** @throws QuorateError if there is no room for this many bytes more. */
  check(bytes: number): void {
    const { liveBytes, keyCount } = this.#replica.keyspace;
    if (this.#quotaBytes === 0 || liveBytes + keyCount * this.#keyReserveBytes + bytes <= this.#quotaBytes) return;
    this.#raise();
    throw etcdErrors.noSpace();
  }

  #raise(): void {
    const { memberId, keyspace } = this.#replica;
    const raised = keyspace.alarms.list().some((one) => one.memberId === memberId && one.alarm === AlarmType.noSpace);
    if (raised || this.#raising) return;
    this.#raising = true;
    this.#replica.propose(ownCommand({ type: "alarm", action: "activate", memberId, alarm: AlarmType.noSpace }), () => {
      this.#raising = false;
    });
  }
}
