/** Alarms raised by members. While an alarm is active, the keyspace rejects some or all commands. */

/** etcd's AlarmType. */
export const AlarmType = { none: 0, noSpace: 1, corrupt: 2 } as const;

export interface ActiveAlarm {
  /** The member that raised the alarm. */
  readonly memberId: bigint;
  /** An `AlarmType`. */
  readonly alarm: number;
}

/** Read-only view of the active alarms. */
export interface AlarmRegistry {
  /** Returns the active alarms, sorted by type and then by member. */
  list(): ActiveAlarm[];
  /** Whether any member has raised an alarm of this kind. */
  has(alarm: number): boolean;
}

export class Alarms implements AlarmRegistry {
  #active: readonly ActiveAlarm[] = [];

  list(): ActiveAlarm[] {
    return [...this.#active];
  }

  has(alarm: number): boolean {
    return this.#active.some((active) => active.alarm === alarm);
  }

  /** Raises an alarm. Does nothing if it is already active or its type is `none`. */
  activate(memberId: bigint, alarm: number): void {
    if (
      alarm === AlarmType.none ||
      this.#active.some((active) => active.alarm === alarm && active.memberId === memberId)
    )
      return;
    this.#active = [...this.#active, { memberId, alarm }].sort(
      (a, b) => a.alarm - b.alarm || (a.memberId < b.memberId ? -1 : 1),
    );
  }

  /** Clears an alarm. Does nothing if it is not active. */
  deactivate(memberId: bigint, alarm: number): void {
    this.#active = this.#active.filter((active) => active.alarm !== alarm || active.memberId !== memberId);
  }
}
