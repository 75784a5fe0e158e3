/** Stories of programs by hand: what they held and saw, beside a log in which keys come and go when the test says so. */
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

  /** Each moment is a millisecond later than the one before. */
  tick(): EventTime {
    this.#now += 1;
    return { at: this.#now, order: this.#now };
  }

  /** Something is committed. Returns its revision. */
  put(key: string, value = ""): number {
    return this.#commit("put", key, value);
  }

  delete(key: string): number {
    return this.#commit("delete", key, "");
  }

  /** A program was let in, and holds. */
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
