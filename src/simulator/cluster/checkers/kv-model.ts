/**
 * A model of etcd's keyspace for the linearizability search. It defines what each call may observe and change.
 *
 * A response carries the store's revision, which fixes the position of its call: after all calls with lower revisions
 * and, for a write, before the reads at the same revision. If a call with an unknown outcome took effect, it used a
 * free revision, which is one that no successful write reports. That revision is higher than any returned before the
 * call was invoked, and higher than that of the last preceding call that touched its keys:
 *
 *     reported    2  3  4     6  7  8        11
 *     free                 5           9 10
 *                          ╰─ a put of "a" with an unknown outcome: at 5, 9 or 10, if no call touches "a" in between
 *
 * Revisions are used only to position calls. The search determines whether the responses are correct in that order.
 */
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { Call } from "../history.ts";
import { isSuccessfulKv, rangesOf, type SuccessfulKvCall } from "./client-calls.ts";
import { kvText, quoted } from "./describe.ts";
import { FreeRevisions } from "./free-revisions.ts";
import type { KeyRange } from "./key-range.ts";
import { executeSuccessful, type KeyChange, possibleEffects } from "./kv-execution.ts";
import { factText, KvFacts, matchesFact, refutation } from "./kv-facts.ts";
import { isChange, type KvCall, KvProfiles } from "./kv-profiles.ts";
import type { KvScope } from "./kv-scope.ts";
import type { Model, Parts, Step } from "./linearization-search.ts";
import { NamedRevisions } from "./named-revisions.ts";
import { FIRST_REVISION } from "./reference-store.ts";
import type { StoreView } from "./store-view.ts";

interface Version {
  readonly revision: number;
  /** The ID of the call that wrote this version. */
  readonly writerId: number;
  /** Null if the key was deleted. */
  readonly kv: KeyValue | null;
  readonly older: Version | null;
}

/** A linked list of calls with unknown outcomes and the revisions assigned to them. */
interface Assignment {
  readonly revision: number;
  readonly call: KvCall;
  readonly before: Assignment | null;
}

export interface KvState {
  /** The number of successful calls applied so far. */
  readonly successfulCount: number;
  /** The newest version of each key in the scope. */
  readonly newest: readonly (Version | null)[];
  readonly assignments: Assignment | null;
}

export class KvModel implements Model<KvState, KvCall> {
  readonly initial: KvState;
  readonly resources: Parts;
  readonly facts: KvFacts;
  readonly #scope: KvScope;
  readonly #profiles: KvProfiles;
  /** The successful calls in rank order. */
  readonly #ranked: readonly SuccessfulKvCall[];
  readonly #revisionHints: ReadonlyMap<Call, number>;
  readonly #freeRevisions: FreeRevisions;
  readonly #named: NamedRevisions;
  readonly #hasHistoricalReads: boolean;

  /**
   * @param all all calls of the history
   * @param calls the calls to order, whether successful or with an unknown outcome
   * @param revisions maps some calls with unknown outcomes to the only revision to try for each
   */
  constructor(
    all: readonly Call[],
    scope: KvScope,
    calls: readonly KvCall[],
    revisions: ReadonlyMap<Call, number> = new Map(),
  ) {
    this.#scope = scope;
    this.#revisionHints = revisions;
    this.#profiles = new KvProfiles(calls, scope, revisions);
    this.#ranked = this.#profiles.ranked;
    this.facts = new KvFacts(this.#ranked, scope);
    this.#freeRevisions = new FreeRevisions(all);
    this.#named = new NamedRevisions(
      calls.map(({ request }) => request),
      scope,
    );
    this.resources = 1n << BigInt(scope.keys.length);
    this.#hasHistoricalReads = calls.some(({ request }) => rangesOf(request).some(({ revision }) => revision > 0));
    this.initial = { successfulCount: 0, newest: scope.keys.map(() => null), assignments: null };
  }

  rank(call: KvCall): number {
    return this.#profiles.of(call).rank;
  }

  touches(call: KvCall): Parts {
    return this.#profiles.of(call).touches;
  }

  changes(call: KvCall): Parts {
    return this.#profiles.of(call).changes;
  }

  depends(call: KvCall): Parts {
    return this.#profiles.of(call).depends;
  }

  step(state: KvState, call: KvCall): Step<KvState, KvCall> {
    return isSuccessfulKv(call) ? this.#stepSuccessful(state, call) : this.#stepUnknown(state, call);
  }

  /**
   * Identifies a state by the newest version of each key and the assigned revisions. If any call reads a past revision,
   * the call assigned to each revision is included too.
   */
  key({ newest, assignments }: KvState): string {
    const used: string[] = [];
    for (let one = assignments; one !== null; one = one.before) {
      used.push(this.#hasHistoricalReads ? `${one.revision}#${one.call.id}` : String(one.revision));
    }
    let key = used.sort().join();
    for (const version of newest) {
      key += ";";
      if (version === null) continue;
      key += `${version.revision} ${version.writerId}`;
      if (version.kv !== null) key += ` ${version.kv.createRevision} ${version.kv.version}`;
    }
    return key;
  }

  #stepSuccessful(state: KvState, call: SuccessfulKvCall): Step<KvState, KvCall> {
    const { revision } = call.outcome;
    const minRevision = isChange(call) ? FIRST_REVISION + 1 : FIRST_REVISION;
    if (revision < minRevision) return refuse(0n, `an empty store is at revision ${FIRST_REVISION} already`);
    const before = this.#ranked[state.successfulCount - 1];
    if (isChange(call) && before !== undefined && isChange(before) && before.outcome.revision === revision) {
      return refuse(0n, `revision ${revision} is that of call #${before.id}`, before);
    }
    const missing = this.#checkMissingVersion(state, call, isChange(call) ? revision - 1 : revision);
    if (missing !== null) return missing;
    const { changes, discrepancy } = executeSuccessful(this.#view(state), call);
    if (discrepancy !== null) return refuse(this.#scope.parts(discrepancy.blamed), discrepancy.text);
    const written = this.#write(state.newest, changes, revision, call.id);
    if ("reason" in written) return written;
    return accept({ successfulCount: state.successfulCount + 1, newest: written, assignments: state.assignments });
  }

  /** Tries a call with an unknown outcome at each free revision that it could have used. */
  #stepUnknown(state: KvState, call: KvCall): Step<KvState, KvCall> {
    const { after, last, blocked } = this.#window(state, call);
    const states: KvState[] = [];
    const spares: KvState[] = [];
    let conflict = blocked;
    let reason = `there is no free revision for it between ${after} and ${last + 1}`;
    /**
     * The first revision of the current group of revisions that no request or response can distinguish. The states for
     * the other revisions of the group go into `spares`, which the search tries only as a fallback.
     */
    let groupStart = Number.POSITIVE_INFINITY;
    for (const revision of this.#candidates(call, after, last)) {
      const holder = callAssignedTo(state, revision);
      if (holder !== null) {
        conflict |= this.changes(holder) | this.resources;
        continue;
      }
      const isSeen = this.facts.at(revision).length > 0;
      const { keyIndexes } = this.#profiles.of(call);
      const isSpare = !isSeen && groupStart <= revision && !this.#named.isAnyBetween(keyIndexes, groupStart, revision);
      if (!isSpare) groupStart = isSeen ? Number.POSITIVE_INFINITY : revision;
      const step = this.#stepUnknownAt(state, call, revision);
      (isSpare ? spares : states).push(...step.states);
      conflict |= step.conflict;
      if (step.reason !== "") ({ reason } = step);
    }
    return { states, spares, conflict, reason };
  }

  /**
   * Returns the range of revisions (`after`, `last`] that a call with an unknown outcome may use. If other calls with
   * unknown outcomes narrow that range, `blocked` contains the parts of the state that they change or use up.
   */
  #window(state: KvState, call: KvCall): { after: number; last: number; blocked: Parts } {
    const { touches } = this.#profiles.of(call);
    const first = Math.max(this.#freeRevisions.before(call), this.#lastTouched(state, touches));
    const next = this.#ranked[state.successfulCount];
    // After the last successful call, no response could reveal the effect, so the range is empty.
    const last = next === undefined ? first : isChange(next) ? next.outcome.revision - 1 : next.outcome.revision;
    let after = first;
    let blocked = 0n;
    for (let one = state.assignments; one !== null; one = one.before) {
      if (one.revision <= first || (this.touches(one.call) & touches) === 0n) continue;
      after = Math.max(after, one.revision);
      blocked |= this.changes(one.call) | this.resources;
    }
    return { after, last, blocked };
  }

  #candidates(call: KvCall, after: number, last: number): readonly number[] {
    const free = this.#freeRevisions.between(after, last);
    const hint = this.#revisionHints.get(call);
    return hint === undefined ? free : free.filter((revision) => revision === hint);
  }

  /** Returns the states that a call with an unknown outcome can produce at `revision`. */
  #stepUnknownAt(state: KvState, call: KvCall, revision: number): Step<KvState, KvCall> {
    const { depends } = this.#profiles.of(call);
    const missing = this.#checkMissingVersion(state, call, revision - 1);
    if (missing !== null) return missing;
    const seen = this.facts.at(revision);
    const states: KvState[] = [];
    let conflict = 0n;
    let reason = "";
    for (const changes of possibleEffects(this.#view(state), call.request, revision)) {
      if (changes.length === 0) continue;
      if (!seen.every(({ key }) => changes.some((change) => change.key === key))) {
        reason = `revision ${revision} was observed to contain a different change`;
        continue;
      }
      const written = this.#write(state.newest, changes, revision, call.id);
      if ("reason" in written) {
        conflict |= written.conflict | depends;
        ({ reason } = written);
      } else {
        const assignments = { revision, call, before: state.assignments };
        states.push({ successfulCount: state.successfulCount, newest: written, assignments });
      }
    }
    if (states.length > 0 || reason !== "") return { states, conflict, reason };
    return refuse(depends, "it would change nothing");
  }

  /** Returns the revision of the last applied successful call that touched any of `parts`. */
  #lastTouched({ successfulCount }: KvState, parts: Parts): number {
    for (let at = successfulCount - 1; at >= 0; at--) {
      const call = this.#ranked[at] as SuccessfulKvCall;
      if ((this.touches(call) & parts) !== 0n) return call.outcome.revision;
    }
    return FIRST_REVISION;
  }

  /**
   * Returns a rejection if a key that the call touches has an observed version at or below `upTo` that this order has
   * not written. Otherwise returns null.
   */
  #checkMissingVersion({ newest }: KvState, call: KvCall, upTo: number): Step<KvState, KvCall> | null {
    for (const at of this.#profiles.of(call).keyIndexes) {
      const fact = this.facts.next(at, newest[at]?.revision ?? 0);
      if (fact === null || fact.revision > upTo) continue;
      return refuse(1n << BigInt(at), `${factText(fact)}, but no call in this order has written it`, fact.witness);
    }
    return null;
  }

  /**
   * Returns the newest versions after applying `changes`, or a rejection if the changes contradict an observed version.
   */
  #write(
    newest: readonly (Version | null)[],
    changes: readonly KeyChange[],
    revision: number,
    writerId: number,
  ): readonly (Version | null)[] | Step<KvState, KvCall> {
    if (changes.length === 0) return newest;
    const written = newest.slice();
    for (const { key, kv } of changes) {
      const at = this.#scope.indexOf(key);
      written[at] = { revision, writerId, kv, older: written[at] ?? null };
    }
    for (const { key } of changes) {
      const at = this.#scope.indexOf(key);
      const seen = this.facts.at(revision).find((fact) => fact.key === key);
      if (seen !== undefined && !changes.some((change) => change.key === key && matchesFact(seen, change.kv))) {
        return refuse(1n << BigInt(at), `${factText(seen)}, but this writes ${changeText(changes, key)}`, seen.witness);
      }
      const next = this.facts.next(at, revision);
      const refuted = refutation(written[at]?.kv ?? null, revision, next);
      if (refuted !== null) return refuse(1n << BigInt(at), refuted, next?.witness);
    }
    return written;
  }

  #view({ newest }: KvState): StoreView {
    const scope = this.#scope;
    return {
      covers: (range) => scope.covers(range),
      liveKvs(range: KeyRange, revision: number | null): readonly KeyValue[] {
        const liveKvs: KeyValue[] = [];
        const { from, to } = scope.indexRange(range);
        for (let at = from; at < to; at++) {
          let version = newest[at] ?? null;
          while (revision !== null && version !== null && version.revision > revision) version = version.older;
          if (version !== null && version.kv !== null) liveKvs.push(version.kv);
        }
        return liveKvs;
      },
    };
  }
}

function accept(state: KvState): Step<KvState, KvCall> {
  return { states: [state], conflict: 0n, reason: "" };
}

function refuse(conflict: Parts, reason: string, witness?: KvCall): Step<KvState, KvCall> {
  return { states: [], conflict, reason, ...(witness && { witness }) };
}

function callAssignedTo({ assignments }: KvState, revision: number): KvCall | null {
  for (let one = assignments; one !== null; one = one.before) if (one.revision === revision) return one.call;
  return null;
}

function changeText(changes: readonly KeyChange[], key: ByteString): string {
  const kvs = changes.filter((change) => change.key === key).map(({ kv }) => kv);
  return kvs.map((kv) => (kv === null ? `a deletion of ${quoted(key)}` : kvText(kv))).join(", ");
}
