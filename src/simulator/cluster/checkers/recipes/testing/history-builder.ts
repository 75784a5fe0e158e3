/**
 * Builds recipe histories for tests: what client processes held and observed, and a reference log of puts and deletes.
 */
import type { KeyValue } from "../../../../../shared/wire/kv.ts";
import type { CommittedChange, EventTime, ReferenceHistory } from "../../../history.ts";
import type { Change, Holding, RecipeHistory } from "../../../recipes/history.ts";

export class RecipeHistoryBuilder {
  readonly changes: CommittedChange[] = [];
  readonly history: { -readonly [K in keyof RecipeHistory]: RecipeHistory[K][number][] } = {
    holdings: [],
    writes: [],
    changes: [],
    ids: [],
    waits: [],
    leaders: [],
  };
  #now = 0;

  get reference(): ReferenceHistory {
    return { changes: this.changes, leases: [], compactions: [] };
  }

  /** Advances the time by 1 ms and returns it. */
  tick(): EventTime {
    this.#now += 1;
    return { at: this.#now, order: this.#now };
  }

  /** Commits a put and returns its revision. */
  put(key: string, value = ""): number {
    return this.#commit("put", key, value);
  }

  delete(key: string): number {
    return this.#commit("delete", key, "");
  }

  /** Records that a client process acquired a resource and still holds it. */
  granted(program: string, key: string, fence: number, overrides: Partial<Holding> = {}): Holding {
    const holding: Holding = {
      resource: "mutex m0",
      program,
      key,
      fence,
      waitQueue: { blocking: "lock/m0//", permits: null },
      weight: 1,
      limit: 1,
      shares: false,
      ordered: true,
      granted: this.tick(),
      heldWhenGranted: true,
      ended: null,
      clockStopped: false,
      ...overrides,
    };
    this.history.holdings.push(holding);
    return holding;
  }

  ended(holding: Holding): void {
    holding.ended = this.tick();
  }

  changed(
    sequence: number,
    outcome: Change["outcome"],
    returnedValue: string | null = null,
    key = "counter/c//value",
  ): void {
    const [invoked, returned] = [this.tick(), this.tick()];
    this.history.changes.push({ program: "p0.1", key, sequence, invoked, returned, outcome, reported: returnedValue });
  }

  #commit(type: "put" | "delete", key: string, value: string): number {
    const revision = this.changes.length + 2;
    const kv: KeyValue = { key, value, createRevision: revision, modRevision: revision, version: 1, lease: 0n };
    const committed = this.tick();
    const events = [{ type, kv, prevKv: null }];
    this.changes.push({ revision, events, index: revision, committed, revokedLease: null });
    return revision;
  }
}
