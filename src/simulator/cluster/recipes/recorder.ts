/** Records the events that clients of the recipes observe, in the run's total order. */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type {
  Change,
  FencedWrite,
  GeneratedId,
  Holding,
  PassedWait,
  RecipeHistory,
  SeenLeader,
  WriteOutcome,
} from "./history.ts";
import { HoldingRecorder } from "./holdings.ts";

export class RecipeRecorder extends HoldingRecorder implements RecipeHistory {
  readonly writes: FencedWrite[] = [];
  readonly changes: Change[] = [];
  readonly ids: GeneratedId[] = [];
  readonly waits: PassedWait[] = [];
  readonly leaders: SeenLeader[] = [];
  readonly #highestFences = new Map<string, number>();
  readonly #nextSequence = new Map<ByteString, number>();

  /** Records that a write reached the fenced resource, and whether its fencing token was accepted. */
  wrote(holding: Holding, prompt: boolean): void {
    const { resource, fence } = holding;
    const highest = this.#highestFences.get(resource) ?? 0;
    const accepted = fence >= highest;
    if (accepted) this.#highestFences.set(resource, fence);
    this.writes.push({ holding, timestamp: this.timestamp(), accepted, prompt });
  }

  /** Records the start of a change to a key. */
  change(incarnation: ClientIncarnation, key: ByteString): Change {
    const sequence = this.#nextSequence.get(key) ?? 0;
    this.#nextSequence.set(key, sequence + 1);
    const change: Change = {
      program: incarnation.name,
      key,
      sequence,
      invoked: this.timestamp(),
      returned: null,
      outcome: "in flight",
      reported: null,
    };
    this.changes.push(change);
    return change;
  }

  changed(change: Change, outcome: WriteOutcome, reported: string | null = null): void {
    change.returned = this.timestamp();
    change.outcome = outcome;
    change.reported = reported;
  }
}
