/** Precomputes the properties of key-value calls that do not depend on their order. */
import { assert } from "../../../errors.ts";
import type { Call } from "../history.ts";
import { hasChanged, isSuccessfulKv, type KvRequest, type SuccessfulKvCall } from "./client-calls.ts";
import type { KvScope } from "./kv-scope.ts";
import type { Parts } from "./linearization-search.ts";

export type KvCall = Call & { readonly request: KvRequest };

export interface KvProfile {
  readonly touches: Parts;
  /** The keys that the call may change. Empty if its response shows that it changed nothing. */
  readonly changes: Parts;
  readonly depends: Parts;
  /** The scope indexes of the keys in `touches`. */
  readonly keyIndexes: readonly number[];
  /** The position of the call among the calls with a known revision, or -1 if its revision is unknown. */
  readonly rank: number;
}

/** A call whose revision is known. */
interface PositionedCall {
  readonly call: KvCall;
  readonly revision: number;
  readonly isRead: boolean;
}

export class KvProfiles {
  /**
   * The successful calls in the order that their revisions require. Within a revision, the write comes first and the
   * reads follow in invocation order.
   */
  readonly ranked: readonly SuccessfulKvCall[];
  readonly #profiles = new Map<KvCall, KvProfile>();

  /** @param revisions the revisions of calls with unknown outcomes, where they are known */
  constructor(calls: readonly KvCall[], scope: KvScope, revisions: ReadonlyMap<Call, number>) {
    const positioned = calls
      .flatMap((call): PositionedCall[] => {
        if (isSuccessfulKv(call)) return [{ call, revision: call.outcome.revision, isRead: !isChange(call) }];
        const revision = revisions.get(call);
        return revision === undefined ? [] : [{ call, revision, isRead: false }];
      })
      .sort(
        (a, b) =>
          a.revision - b.revision || Number(a.isRead) - Number(b.isRead) || a.call.invoked.order - b.call.invoked.order,
      );
    this.ranked = positioned.map(({ call }) => call).filter(isSuccessfulKv);
    const ranks = new Map<KvCall, number>(positioned.map(({ call }, rank) => [call, rank]));
    for (const call of calls) this.#profiles.set(call, profile(call, scope, ranks.get(call) ?? -1));
  }

  of(call: KvCall): KvProfile {
    const found = this.#profiles.get(call);
    assert(found !== undefined, `call ${call.id} is not in the model`);
    return found;
  }
}

/** Returns true if the response shows that the call changed a key. */
export function isChange(call: SuccessfulKvCall): boolean {
  return hasChanged(call.outcome.result);
}

function profile(call: KvCall, scope: KvScope, rank: number): KvProfile {
  const { reads, changes, depends } = scope.footprint(call.request);
  // The reads of a call with an unknown outcome were never observed, so they do not count.
  const touches = changes | depends | (isSuccessfulKv(call) ? reads : 0n);
  const changed = isSuccessfulKv(call) && !isChange(call) ? 0n : changes;
  return { touches, changes: changed, depends, keyIndexes: setBitIndexes(touches), rank };
}

function setBitIndexes(parts: Parts): number[] {
  const indexes: number[] = [];
  const digits = parts.toString(16);
  for (let digit = 0; digit < digits.length; digit++) {
    const bits = Number.parseInt(digits[digits.length - 1 - digit] as string, 16);
    for (let bit = 0; bit < 4; bit++) if ((bits >> bit) & 1) indexes.push(4 * digit + bit);
  }
  return indexes;
}
