/**
 * The costs of the calls in a limiter's wait queue, which let a later call leave capacity for them.
 *
 * Each waiting client stores `<ticket>:<cost>` for its oldest calls, separated by spaces. An empty ticket is the key's
 * modification revision. A list may overstate the cost before a ticket, which only makes others wait for their turn.
 * A client of 0.14 stores only its oldest ticket.
 */

import type { KeyValue } from "../../../shared/wire/kv.ts";

export interface QueuedCost {
  readonly ticket: number;
  readonly cost: number;
}

/** Returns the ticket of the client's oldest call. */
export function ticketOf({ value, modRevision }: KeyValue): number {
  return Number.parseInt(value, 10) || modRevision;
}

/** Returns the client with the highest ticket below `ticket`. */
export function nearestAhead(clients: readonly KeyValue[], ticket: number): KeyValue | undefined {
  const ahead = clients.filter((client) => ticketOf(client) < ticket);
  return ahead.sort((a, b) => ticketOf(a) - ticketOf(b)).at(-1);
}

/**
 * Lists calls until they exceed the limit, because no call can pass that much. To keep the list short, an entry takes in
 * the following calls while its cost is at most a quarter of the cost so far.
 */
export function encodeCosts(
  calls: Iterable<{ readonly ticket: number | null; readonly cost: number }>,
  limit: number,
): string {
  const entries: { readonly ticket: number | null; cost: number }[] = [];
  let total = 0;
  for (const { ticket, cost } of calls) {
    const last = entries.at(-1);
    if (last !== undefined && (last.ticket === ticket || last.cost + cost <= total / 4)) last.cost += cost;
    else entries.push({ ticket, cost });
    total += cost;
    if (total > limit) break;
  }
  return entries.map(({ ticket, cost }) => `${ticket ?? ""}:${cost}`).join(" ");
}

/** Returns the clients' costs, oldest first. An unknown cost is infinite, so that no call passes it. */
export function costsOf(clients: readonly KeyValue[]): QueuedCost[] {
  return clients.flatMap(decodeCosts).sort((a, b) => a.ticket - b.ticket);
}

function decodeCosts({ value, modRevision }: KeyValue): QueuedCost[] {
  return value.split(" ").map((entry) => {
    const [ticket, cost] = entry.split(":");
    return { ticket: Number(ticket) || modRevision, cost: Number(cost) || Infinity };
  });
}

export function totalCost(calls: readonly { readonly cost: number }[]): number {
  return calls.reduce((sum, { cost }) => sum + cost, 0);
}
