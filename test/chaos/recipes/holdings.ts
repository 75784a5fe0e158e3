/**
 * The book of all grants: who held what from when to when, by the times at which the holders themselves found that they
 * hold it. Between the first and the last of these it was held: what was lost is never held again.
 *
 *     fence 4   ├──────┤                 first and last time at which its holder looked, and held it
 *     fence 9       ├─────────┤          for a lock: a fault
 */
import type { Domain, Grant } from "./messages.ts";

export interface Holding extends Grant {
  readonly first: number;
  readonly last: number;
}

export class Holdings {
  readonly #held = new Map<Domain, Map<number, Holding>>();
  /** Fences with which two grants came. */
  readonly duplicateTokens: string[] = [];

  /** A holder has found at `at` that it holds it. */
  record({ domain, grant, fence, weight }: Grant, at: number): void {
    const byToken = this.#held.get(domain) ?? new Map<number, Holding>();
    this.#held.set(domain, byToken);
    const known = byToken.get(fence);
    if (known !== undefined && known.grant !== grant) {
      this.duplicateTokens.push(`${domain}: fencing token ${fence} was given to both ${known.grant} and ${grant}`);
    }
    const first = Math.min(at, known?.first ?? at);
    const last = Math.max(at, known?.last ?? at);
    byToken.set(fence, { domain, grant: known?.grant ?? grant, fence, weight, first, last });
  }

  /** In the order of their fences. */
  of(domain: Domain): readonly Holding[] {
    return [...(this.#held.get(domain)?.values() ?? [])].sort((a, b) => a.fence - b.fence);
  }

  /** The newest grant that is known; null: there was none. */
  newest(domain: Domain): Holding | null {
    let newest: Holding | null = null;
    for (const holding of this.#held.get(domain)?.values() ?? []) {
      if (newest === null || holding.fence > newest.fence) newest = holding;
    }
    return newest;
  }
}

/** Times at which more was held than `limit`. */
export function findLimitViolations(holdings: readonly Holding[], limit: number): string[] {
  const violations: string[] = [];
  let held: Holding[] = [];
  for (const next of holdings.toSorted((a, b) => a.first - b.first)) {
    held = held.filter(({ last }) => last >= next.first);
    held.push(next);
    const sum = held.reduce((all, { weight }) => all + weight, 0);
    if (sum > limit) violations.push(`${sum} of ${limit} held at once: ${held.map(formatHolding).join(", ")}`);
  }
  return violations;
}

/** Grants that exclude each other but came in another order than their fences. */
export function findOrderViolations(holdings: readonly Holding[], limit: number): string[] {
  const violations: string[] = [];
  const chronological = holdings.toSorted((a, b) => a.first - b.first);
  for (const [index, later] of chronological.entries()) {
    for (const earlier of chronological.slice(Math.max(0, index - ORDER_WINDOW), index)) {
      if (earlier.weight + later.weight <= limit || earlier.fence < later.fence) continue;
      violations.push(`${formatHolding(later)} came after ${formatHolding(earlier)}`);
    }
  }
  return violations;
}

/** Looked back this far for one that is out of its order: all others are compared with these. */
const ORDER_WINDOW = 50;

function formatHolding({ grant, fence, first, last }: Holding): string {
  return `${grant} with fencing token ${fence} from ${first} to ${last}`;
}
