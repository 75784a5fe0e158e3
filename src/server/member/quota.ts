/**
 * Rejects writes that would take live data over the quota, and raises the NOSPACE alarm so that all members reject
 * writes that add data until space is freed. History does not count, because it is compacted automatically when it
 * grows too large.
 */

import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Replica } from "../replica/interface.ts";
import { AlarmType } from "../state-machine/alarms.ts";
import { clusterCommand } from "../state-machine/command.ts";

export class QuotaGuard {
  readonly #replica: Replica;
  readonly #quotaBytes: number;
  readonly #keyReserveBytes: number;
  #isRaisingAlarm = false;

  constructor(replica: Replica, quotaBytes: number, keyReserveBytes = 0) {
    this.#replica = replica;
    this.#quotaBytes = quotaBytes;
    this.#keyReserveBytes = keyReserveBytes;
  }

  /**
   * Raises the NOSPACE alarm and throws if adding `bytes` would exceed the quota. A quota of 0 is unlimited.
   * @throws QuorateError if the quota would be exceeded
   */
  check(bytes: number): void {
    const { liveBytes, keyCount } = this.#replica.keyspace;
    if (this.#quotaBytes === 0 || liveBytes + keyCount * this.#keyReserveBytes + bytes <= this.#quotaBytes) return;
    this.#raiseAlarm();
    throw etcdErrors.noSpace();
  }

  #raiseAlarm(): void {
    const { memberId, keyspace } = this.#replica;
    const raised = keyspace.alarms
      .list()
      .some((entry) => entry.memberId === memberId && entry.alarm === AlarmType.noSpace);
    if (raised || this.#isRaisingAlarm) return;
    this.#isRaisingAlarm = true;
    this.#replica.propose(
      clusterCommand({ type: "alarm", action: "activate", memberId, alarm: AlarmType.noSpace }),
      () => {
        this.#isRaisingAlarm = false;
      },
    );
  }
}
