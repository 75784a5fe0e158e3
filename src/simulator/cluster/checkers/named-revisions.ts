/**
 * Revisions that requests name for some keys: to compare with, to filter by, to read at. Two revisions for one and the
 * same change make no difference to any answer, unless one of these lies between them.
 */
import { CompareTarget, type RangeRequest } from "../../../shared/wire/kv.ts";
import { type KvRequest, visitCompares, visitOps } from "./client-calls.ts";
import type { KeyRange } from "./key-range.ts";
import type { KvScope } from "./kv-scope.ts";

export class NamedRevisions {
  /** By the key's place, in order. */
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

  /** Whether a revision is named for one of some keys, from one up to and with another. */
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
