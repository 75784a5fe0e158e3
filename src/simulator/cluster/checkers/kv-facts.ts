/**
 * A version of a key that some response revealed. The search uses facts to look ahead: if any response contains a
 * key-value pair with revision 57, then some call wrote it at 57. An order in which no call does so can be rejected at
 * revision 57, before the search reaches that response.
 */
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { forEachKv, type SuccessfulKvCall } from "./client-calls.ts";
import { callText, kvText, quoted } from "./describe.ts";
import type { KvScope } from "./kv-scope.ts";

export interface Fact {
  readonly key: ByteString;
  /** The version's `modRevision`. */
  readonly revision: number;
  readonly createRevision: number;
  readonly version: number;
  /** Null if no response included the value. */
  readonly value: ByteString | null;
  readonly witness: SuccessfulKvCall;
}

export class KvFacts {
  /** The facts of each key, by the key's index in the scope, sorted by revision. */
  readonly #facts: readonly Fact[][];
  readonly #byRevision = new Map<number, Fact[]>();
  /** The first pair of calls whose responses contradict each other, with a description, or null if there is none. */
  contradiction: { readonly calls: readonly SuccessfulKvCall[]; readonly text: string } | null = null;

  /** Collects the facts that the responses of `calls` reveal about the keys in `scope`. */
  constructor(calls: readonly SuccessfulKvCall[], scope: KvScope) {
    const found = scope.keys.map(() => new Map<number, Fact>());
    for (const call of calls) {
      forEachKv(call, (kv, hasValue) => {
        const seen = found[scope.indexOf(kv.key)];
        if (seen !== undefined) this.#add(seen, kv, hasValue, call);
      });
    }
    this.#facts = found.map((seen) => [...seen.values()].sort((a, b) => a.revision - b.revision));
    for (const fact of this.#facts.flat()) {
      const others = this.#byRevision.get(fact.revision);
      if (others === undefined) this.#byRevision.set(fact.revision, [fact]);
      else others.push(fact);
    }
  }

  /** Records the facts that a key-value pair implies: this version, and version 1 at its create revision. */
  #add(seen: Map<number, Fact>, kv: KeyValue, hasValue: boolean, witness: SuccessfulKvCall): void {
    const { key, createRevision, modRevision, version } = kv;
    const value = hasValue ? kv.value : null;
    this.#record(seen, { key, revision: modRevision, createRevision, version, value, witness });
    if (modRevision === createRevision || seen.has(createRevision)) return;
    this.#record(seen, { key, revision: createRevision, createRevision, version: 1, value: null, witness });
  }

  #record(seen: Map<number, Fact>, fact: Fact): void {
    const known = seen.get(fact.revision);
    if (known !== undefined && !agree(known, fact)) {
      const text = contradictionText(known, fact);
      this.contradiction ??= { calls: [...new Set([known.witness, fact.witness])], text };
    }
    if (known === undefined || known.value === null) seen.set(fact.revision, fact);
  }

  /** Returns the first known version after `revision` of the key at `keyIndex`, or null if there is none. */
  next(keyIndex: number, revision: number): Fact | null {
    const facts = this.#facts[keyIndex] ?? [];
    let low = 0;
    let high = facts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((facts[middle] as Fact).revision <= revision) low = middle + 1;
      else high = middle;
    }
    return facts[low] ?? null;
  }

  /** Returns the versions that are known to have been written at `revision`. */
  at(revision: number): readonly Fact[] {
    return this.#byRevision.get(revision) ?? [];
  }
}

/**
 * Returns the reason why `next`, the next observed version of a key, rules out the state `kv` at `revision`. Returns
 * null if it does not.
 */
export function refutation(kv: KeyValue | null, revision: number, next: Fact | null): string | null {
  if (next === null || next.createRevision > revision) return null;
  // `next` was created by `revision`, so the key cannot have been deleted or recreated in between.
  if (kv !== null && kv.createRevision === next.createRevision && kv.version < next.version) return null;
  const left = kv === null ? "deleted" : `left as ${kvText(kv)}`;
  return `${quoted(next.key)} is ${left} at revision ${revision}, but ${factText(next)}`;
}

/** Returns true if `kv` matches the observed version. */
export function matchesFact({ createRevision, version, value }: Fact, kv: KeyValue | null): boolean {
  if (kv === null) return false;
  return kv.createRevision === createRevision && kv.version === version && (value === null || kv.value === value);
}

export function factText({ key, revision, createRevision, version, value, witness }: Fact): string {
  const content = value === null ? "" : `=${quoted(value)}`;
  const seen = `${quoted(key)}${content}@${revision} (create ${createRevision}, version ${version})`;
  return `call #${witness.id} saw ${seen}`;
}

function agree(a: Fact, b: Fact): boolean {
  if (a.createRevision !== b.createRevision || a.version !== b.version) return false;
  return a.value === null || b.value === null || a.value === b.value;
}

function contradictionText(a: Fact, b: Fact): string {
  const both = `${callText(a.witness)} and ${callText(b.witness)} contradict each other`;
  return `${both}: ${factText(a)}, ${factText(b)}`;
}
