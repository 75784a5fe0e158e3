/**
 * Checks that a task is claimed only after its dependencies have finished, and that no more tasks with one key are
 * claimed at a time than the key's concurrency limit allows.
 */
import { messageIdOf } from "../../../../work/storage/layout.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { KEY_CONCURRENCY, type WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { putsUnder } from "./library-writes.ts";
import { taskHistories } from "./task-records.ts";

const NAME = "task admission";
const PREFIX = "task/job//";

export const admission: WorkChecker = {
  name: NAME,
  source: "work/tasks/limits/key-limiter.ts, dependency-resolver.ts",
  check(_, reference) {
    const histories = taskHistories(reference);
    const tasksByMessage = new Map<string, { readonly id: string; readonly key: string | undefined }>();
    for (const { id, records } of histories.values()) {
      const [open] = records;
      if (open !== undefined)
        tasksByMessage.set(open.token, { id, key: (JSON.parse(open.value) as { key?: string }).key });
    }
    const dependencies = new Map(
      putsUnder(reference, `${PREFIX}g/j/`).map(({ key, value }) => [
        key.slice(key.lastIndexOf("/") + 1),
        (JSON.parse(value) as { after: readonly { readonly id: string }[] }).after,
      ]),
    );
    /** For each limit key, the revisions at which its claims so far end. */
    const claimEnds = new Map<string, readonly number[]>();
    for (const { key: claimKey, created, deleted } of lifetimesUnder(reference, `${PREFIX}c/`)) {
      const task = tasksByMessage.get(messageIdOf(claimKey));
      if (task === undefined) continue;
      const { id, key } = task;
      for (const dependency of dependencies.get(id) ?? []) {
        const finishedAt = histories.get(`job ${dependency.id}`)?.records[1]?.revision ?? Number.POSITIVE_INFINITY;
        if (finishedAt < created.revision) continue;
        return violation(NAME, `the task ${id} was claimed at ${created.revision}, before ${dependency.id} finished`);
      }
      if (key === undefined) continue;
      const held = (claimEnds.get(key) ?? []).filter((end) => end > created.revision);
      claimEnds.set(key, [...held, deleted?.revision ?? Number.POSITIVE_INFINITY]);
      if (held.length < KEY_CONCURRENCY) continue;
      return violation(NAME, `${held.length + 1} tasks with the key ${key} were claimed at ${created.revision}`);
    }
    return null;
  },
};
