/**
 * The revisions that requests refer to for each key, in comparisons, filters and historical reads. Assigning a change
 * to one revision or another affects no response unless one of these revisions lies between the two.
 */
import { CompareTarget, type RangeRequest } from "../../../shared/wire/kv.ts";
import { type KvRequest, visitCompares, visitOps } from "./client-calls.ts";
import type { KeyRange } from "./key-range.ts";
import type { KvScope } from "./kv-scope.ts";

export class NamedRevisions {
  /** The sorted revisions of each key, by the key's index in the scope. */
  readonly #named: number[][];

  constructor(requests: Iterable<KvRequest>, scope: KvScope) {
    const named = scope.keys.map(() => new Set<number>());
    const add = (range: KeyRange, revision: number): void => {
      if (revision <= 0) return;
      const { from, to } = scope.indexRange(range);
      for (let keyIndex = from; keyIndex < to; keyIndex++) named[keyIndex]?.add(revision);
    };
    for (const request of requests) {
      visitCompares(request, (compare) => {
        if (compare.target === CompareTarget.mod) add(compare, compare.modRevision);
        if (compare.target === CompareTarget.create) add(compare, compare.createRevision);
      });
      visitOps(request, (op) => {
        if (op.type === "range") for (const revision of revisionsIn(op.request)) add(op.request, revision);
      });
    }
    this.#named = named.map((revisions) => [...revisions].sort((a, b) => a - b));
  }

  /** Returns true if a request refers to a revision between `from` and `to`, inclusive, for any of the given keys. */
  isAnyBetween(keyIndexes: readonly number[], from: number, to: number): boolean {
    return keyIndexes.some(
      (keyIndex) => this.#named[keyIndex]?.some((revision) => revision >= from && revision <= to) === true,
    );
  }
}

function revisionsIn(request: RangeRequest): number[] {
  const { revision, minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return [revision, minModRevision, maxModRevision, minCreateRevision, maxCreateRevision];
}
