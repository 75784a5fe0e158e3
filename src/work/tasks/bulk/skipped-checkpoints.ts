/** Counts the tasks that a bulk retry skips because nothing says whether they keep their checkpoints, and reports them at its end. */
import { logOf } from "../../../shared/arguments/warning.ts";
import { wordingOf } from "../admin/changes/client-wording.ts";
import type { FailedTask } from "../admin/repair/failed-task.ts";
import { AS_CODE, type Wording } from "../format/advice.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

const MAX_LISTED = 5;

export class SkippedCheckpoints implements Disposable {
  readonly #typeContext: TaskTypeContext;
  readonly #say: Wording;
  readonly #listed: string[] = [];
  #count = 0;

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
    this.#say = wordingOf(typeContext.store.clock);
  }

  skips({ id, history }: FailedTask): boolean {
    if (history.hasCheckpoint !== true) return false;
    if (++this.#count <= MAX_LISTED) this.#listed.push(id);
    return true;
  }

  [Symbol.dispose](): void {
    const [id] = this.#listed;
    if (id === undefined) return;
    const { type, store } = this.#typeContext;
    const tasks = this.#count === 1 ? "1 failed task that has" : `${this.#count} failed tasks that have`;
    const ids = this.#listed.map((each) => JSON.stringify(each)).join(", ") + (this.#count > MAX_LISTED ? ", …" : "");
    const [keep, drop] = (["keepCheckpoint", "dropCheckpoint"] as const).map((action) =>
      this.#say.remedy({ action, id }),
    );
    const forAll = this.#say === AS_CODE ? "retryFailed() takes the same option" : "A bulk retry has the same choice";
    logOf(store.clock).warn(
      `task ${JSON.stringify(type)}: the retry has skipped ${tasks} a checkpoint (${ids}). ` +
        `To continue from it, use ${keep}. To repeat the work before it, use ${drop}. ${forAll}`,
      "QUORATE_RETRY_REFUSED",
      { taskType: type, taskId: id },
    );
  }
}
