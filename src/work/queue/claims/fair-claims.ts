/**
 * Claims messages in the order of their tickets (`tickets.ts`). Those without one, such as tasks without a key or of a
 * crashed worker, are found by `unticketed.ts`, and get half of the claims of their priority.
 */
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { comparison, deleteOp } from "../../../client/kv/requests.ts";
import type { TxnBatcher } from "../../../client/session/txn-batcher.ts";
import { formatGuard } from "../../storage/format-version.ts";
import { type Layout, visiblePartition } from "../../storage/layout.ts";
import type { Partitions } from "../fleet/partitions.ts";
import type { RosterWriter } from "../fleet/roster-writer.ts";
import type { PauseState } from "../store/pause.ts";
import type { Claimed, Claimer } from "./claimer.ts";
import { TicketRanking } from "./ticket-ranking.ts";
import type { AdmissionTicket, Tickets } from "./tickets.ts";
import { type ScanSource, Unticketed } from "./unticketed.ts";
import type { UrgentMessages } from "./urgent-messages.ts";

interface Parts {
  readonly batcher: TxnBatcher;
  readonly layout: Layout;
  readonly partitions: Partitions;
  readonly help: RosterWriter;
  readonly pause: PauseState;
  readonly claimer: Claimer;
  readonly urgent: UrgentMessages;
}

export class FairClaims {
  readonly #tickets: Tickets;
  readonly #ranking: TicketRanking;
  readonly #parts: Parts;
  readonly #source: ScanSource;
  readonly #unticketed: Unticketed;

  constructor(tickets: Tickets, parts: Parts, source: ScanSource) {
    this.#tickets = tickets;
    this.#ranking = new TicketRanking(tickets, parts.partitions, parts.batcher.session.store.clock);
    this.#parts = parts;
    this.#source = source;
    this.#unticketed = new Unticketed(tickets, { ...parts, store: parts.batcher.session.store }, source);
  }

  get hasWork(): boolean {
    return !this.#parts.pause.isPaused && this.#ranking.check();
  }

  /** Whether the latest claim has met the limit of the whole queue. */
  get isDenied(): boolean {
    return (this.#parts.claimer.limited?.denied.length ?? 0) > 0;
  }

  /** Returns no claims only if `hasWork` has become false, or `isDenied` true. */
  async claim(want: number, ctx: OperationContext): Promise<readonly Claimed[]> {
    for (let hasLost = false; this.hasWork; hasLost = true) {
      const claimed = await this.#claimOnce(want, hasLost, ctx);
      if (claimed.length > 0 || this.isDenied) return claimed;
    }
    return [];
  }

  /** @param hasLost whether another consumer was faster; each then tries different tickets */
  async #claimOnce(want: number, hasLost: boolean, ctx: OperationContext): Promise<readonly Claimed[]> {
    const [tickets, source] = [this.#tickets, this.#source];
    const { pause, partitions, claimer } = this.#parts;
    const scanned = await this.#unticketed.choose(want, ctx);
    if (pause.isPaused) return [];
    const skip = hasLost ? want * partitions.fleet.rankFor(tickets.next(1, 0)[0]?.order ?? "") : 0;
    const isOutranked = scanned.some((each) => Number(each.order[0]) < tickets.priority);
    const next = isOutranked ? [] : this.#ranking.next(want - scanned.length, skip);
    const wasLeft = next.some((ticket) => this.#wasLeft(ticket));
    const claiming = claimer.claim([...source.wanted(next), ...scanned]);
    // A message that the limit denies keeps its place in the round.
    if (claimer.limited !== undefined) await claiming;
    const used = next.filter((ticket) => claimer.limited?.denied.includes(ticket) !== true);
    const deleting = Promise.all(used.map((ticket) => this.#deleteTicket(ticket)));
    await Promise.allSettled([claiming, deleting]);
    const claimed = await claiming;
    this.#ranking.recordClaims(next, claimed.length === next.length + scanned.length, claimed.length === want);
    // An error must not leak claims. The ticket stays, so its deletion is tried again.
    if (claimed.length === 0) await deleting;
    this.#unticketed.recordClaims(scanned, claimed);
    if (claimed.length > 0 && wasLeft)
      this.#parts.help.onTakeover(claimed.length < want ? 0 : Math.ceil(tickets.size / want));
    return claimed;
  }

  /** Whether the message's owner has left it for a grace period. An admitter that is off duty does not wait that long. */
  #wasLeft({ partition, kv }: AdmissionTicket): boolean {
    const { partitions, batcher } = this.#parts;
    const isHelper =
      this.#tickets.sampledAt !== undefined || partitions.roster.isOnDuty(batcher.session.store.clock.now());
    return isHelper && partitions.wasLeft(visiblePartition(partition), kv.createRevision);
  }

  async #deleteTicket(ticket: AdmissionTicket): Promise<void> {
    const { ticketKey, kv } = ticket;
    const compare = [comparison(ticketKey, { modRevision: kv.createRevision })];
    await this.#parts.batcher.add({
      guard: formatGuard(this.#parts.layout),
      request: { compare, success: [deleteOp(ticketKey)], failure: [] },
    });
    if (this.#tickets.covers(ticket)) this.#tickets.delete(ticketKey);
  }
}
