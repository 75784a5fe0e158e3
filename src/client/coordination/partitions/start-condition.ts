/** Implements `minMembers` for one call of `own()`. Once the condition has been met, it stays met in later sessions. */
import type { Clock } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { OperationContext } from "../../context/operation-context.ts";

/** Processes that start together do not warn. */
const FIRST_WARNING_MS = 1_000;
const WARNING_INTERVAL_MS = 60_000;

export class StartCondition {
  readonly #name: string;
  readonly #minMembers: number;
  #members = 1;
  #isMet: boolean;

  constructor(name: string, minMembers: number) {
    this.#name = name;
    this.#minMembers = minMembers;
    this.#isMet = minMembers <= 1;
  }

  get isMet(): boolean {
    return this.#isMet;
  }

  noteOwner(): void {
    this.#isMet = true;
  }

  noteMembers(members: number): void {
    this.#members = members;
    this.#isMet ||= members >= this.#minMembers;
  }

  /** Resolves when the condition is met or `ctx` has ended. */
  async warnWhileUnmet(clock: Clock, ctx: OperationContext): Promise<void> {
    for (let delayMs = FIRST_WARNING_MS; !this.#isMet; delayMs = WARNING_INTERVAL_MS) {
      await ctx.sleep(delayMs, { background: true }).catch(() => undefined);
      if (ctx.isDone || this.isMet) return;
      logOf(clock).warn(
        `partitions.own: no partition of ${JSON.stringify(this.#name)} is assigned, because only ${this.#members} of ` +
          `${this.#minMembers} processes have joined: start the others, or lower minMembers`,
        "QUORATE_PARTITIONS_WAITING",
      );
    }
  }
}
