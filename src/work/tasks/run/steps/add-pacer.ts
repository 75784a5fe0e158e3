/**
 * Keeps the adds of one run from filling the store. A full store refuses claims too, so no member could free its space.
 *
 * In a store that is nearly full, an `add` waits while its unfinished members take a noticeable part of the free space.
 * It waits only while members finish, because they may need the parent's slot, or one of its later steps.
 */
import { readSpace } from "../../../storage/quota-check.ts";
import type { Group } from "../../format/task/group-format.ts";
import { countMembers } from "../../store/steps/groups.ts";
import type { StepRunner } from "./step-runner.ts";

const NEARLY_FULL = 0.7;
/** The part of the free space that a group's unfinished members may then take. */
const FREE_SHARE = 1 / 32;
/** A run checks the store before it submits more than this, and then after each `CHECKED_SHARE` of the quota. */
const UNCHECKED_BYTES = 64 << 10;
const CHECKED_SHARE = 1 / 200;
const POLL_MS = 200;
const STALLED_MS = 5_000;
/** The part of `runMs` for which a run may wait. The next run continues at the cursor, without using an attempt. */
const RUN_SHARE = 1 / 4;

export class AddPacer {
  readonly #runner: StepRunner;
  readonly #groups: () => Iterable<Group>;
  #bytesUntilCheck = UNCHECKED_BYTES;
  /** When the number of finished members was last seen to change. */
  #progress = { finished: -1, at: 0 };
  #waitedMs = 0;

  /** @param groups all of the task's, because the members of one may be queued behind those of another */
  constructor(runner: StepRunner, groups: () => Iterable<Group>) {
    this.#runner = runner;
    this.#groups = groups;
  }

  onSubmitted(bytes: number): void {
    this.#bytesUntilCheck -= bytes;
  }

  /** Resolves to the number of members that may be submitted now. If that is 0, it has paused, and must be called again. */
  async admit(group: Group, wanted: number, memberBytes: number): Promise<number> {
    if (wanted * memberBytes <= this.#bytesUntilCheck) return wanted;
    const { host, parts } = this.#runner;
    const { store } = parts.typeContext;
    const space = await readSpace(store).catch(() => undefined);
    // The next batch tries again.
    if (space === undefined) return wanted;
    const { sizeBytes, limitBytes } = space ?? { sizeBytes: 0, limitBytes: Number.POSITIVE_INFINITY };
    if (sizeBytes < NEARLY_FULL * limitBytes) {
      this.#bytesUntilCheck = CHECKED_SHARE * limitBytes;
      return wanted;
    }
    this.#bytesUntilCheck = 0;
    const allowed = Math.max(1, Math.floor((FREE_SHARE * (limitBytes - sizeBytes)) / memberBytes));
    if (!(await this.#isWorthWaiting(group, allowed))) {
      this.#bytesUntilCheck = Math.min(CHECKED_SHARE * limitBytes, allowed * memberBytes);
      return Math.min(wanted, allowed);
    }
    await new Promise<void>((resolve) => store.clock.after(POLL_MS, resolve));
    this.#waitedMs += POLL_MS;
    host.heartbeat();
    return 0;
  }

  async #isWorthWaiting({ id }: Group, allowed: number): Promise<boolean> {
    const { host, parts } = this.#runner;
    const { store } = parts.typeContext;
    const { signal } = parts.delivery;
    const groups = [...this.#groups()];
    const counts = await Promise.all(groups.map((each) => countMembers(store, each, { signal })));
    if ((counts[groups.findIndex((each) => each.id === id)]?.unfinished ?? 0) <= allowed) return false;
    const finished = counts.reduce((sum, { total, unfinished }) => sum + total - unfinished, 0);
    const maxMs = RUN_SHARE * host.runMs;
    if (finished !== this.#progress.finished) {
      this.#progress = { finished, at: store.clock.now() };
      if (this.#waitedMs >= maxMs) void host.report({ type: "outOfTime" });
    }
    return store.clock.now() - this.#progress.at < Math.min(STALLED_MS, maxMs);
  }
}
