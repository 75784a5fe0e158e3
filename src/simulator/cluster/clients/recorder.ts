/** Records the events that clients observe, in a single total order. */

import type { Call, ClientRequest, EventTime, GuardedWrite, History, Outcome, WatchRecord } from "../history.ts";
import type { WorldMember } from "../world/member.ts";

export class Recorder implements History {
  readonly calls: Call[] = [];
  readonly watches: WatchRecord[] = [];
  readonly guardedWrites: GuardedWrite[] = [];
  readonly clockDrift: number;
  readonly #now: () => number;
  #order = 0;

  constructor(now: () => number, clockDrift: number) {
    this.#now = now;
    this.clockDrift = clockDrift;
  }

  timestamp(): EventTime {
    return { at: this.#now(), order: this.#order++ };
  }

  /** The ID of the next call. Clients embed it in the values that the call writes. */
  get nextId(): number {
    return this.calls.length + 1;
  }

  invoked(client: number, member: Pick<WorldMember, "id">, request: ClientRequest): Call {
    const call: Call = {
      id: this.nextId,
      client,
      member: member.id,
      incarnation: 0,
      request,
      invoked: this.timestamp(),
      returned: null,
      outcome: null,
    };
    this.calls.push(call);
    return call;
  }

  /**
   * Records the outcome of a call. `servedBy` is not known at invocation, because the member may restart while the
   * request is in flight.
   */
  returned(call: Call, outcome: Outcome, servedBy: Pick<Call, "member" | "incarnation">): void {
    call.returned = this.timestamp();
    call.outcome = outcome;
    call.member = servedBy.member;
    call.incarnation = servedBy.incarnation;
  }
}
