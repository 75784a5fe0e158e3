/** Writes down what programs see, in the sequence of all that happens. */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { ProgramLife } from "../client-processes/client-process.ts";
import type { Change, DrawnId, Fate, FencedWrite, Holding, PassedWait, RecipeHistory, SeenLeader } from "./history.ts";
import { HoldingRecorder } from "./holdings.ts";

export class RecipeRecorder extends HoldingRecorder implements RecipeHistory {
  readonly writes: FencedWrite[] = [];
  readonly changes: Change[] = [];
  readonly ids: DrawnId[] = [];
  readonly waits: PassedWait[] = [];
  readonly leaders: SeenLeader[] = [];
  readonly #highestFences = new Map<string, number>();
  readonly #tokens = new Map<ByteString, number>();

  /** A write reaches a resource that compares fences. */
  wrote(holding: Holding, prompt: boolean): void {
    const { resource, fence } = holding;
    const highest = this.#highestFences.get(resource) ?? 0;
    const accepted = fence >= highest;
    if (accepted) this.#highestFences.set(resource, fence);
    this.writes.push({ holding, moment: this.moment(), accepted, prompt });
  }

  /** A change of a key begins. */
  change(life: ProgramLife, key: ByteString): Change {
    const token = this.#tokens.get(key) ?? 0;
    this.#tokens.set(key, token + 1);
    const begun: Change = {
      program: life.name,
      key,
      token,
      invoked: this.moment(),
      returned: null,
      fate: "under way",
      told: null,
    };
    this.changes.push(begun);
    return begun;
  }

  changed(change: Change, fate: Fate, told: string | null = null): void {
    change.returned = this.moment();
    change.fate = fate;
    change.told = told;
  }
}
