/**
 * Checks that a task from `tx.on(type).submit()` exists if and only if its transaction committed, and no earlier than the
 * transaction's other write. The liveness check requires every such task to finish.
 */
import { STORE_PREFIX } from "../../transactions/prefixed-store.ts";
import { COMMITTED_PREFIX, type WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { putsUnder } from "./library-writes.ts";
import { taskHistories } from "./task-records.ts";

const NAME = "tasks commit with their transaction";

export const transactionalSubmissions: WorkChecker = {
  name: NAME,
  source: "transactions/store/submissions.ts; transactional outbox",
  check({ transactional }, reference) {
    const histories = taskHistories(reference);
    const markers = [COMMITTED_PREFIX, STORE_PREFIX + COMMITTED_PREFIX].flatMap((prefix) =>
      putsUnder(reference, prefix),
    );
    for (const { type, id, outcome } of transactional) {
      const committedAt = markers.find(({ key }) => key.endsWith(COMMITTED_PREFIX + id))?.revision;
      const createdAt = histories.get(`${type} ${id}`)?.records[0]?.revision;
      const isCorrect =
        committedAt === undefined
          ? createdAt === undefined && outcome !== "acknowledged"
          : createdAt !== undefined && createdAt >= committedAt && outcome !== "refused";
      if (isCorrect) continue;
      const commit = committedAt === undefined ? "did not commit" : `committed at ${committedAt}`;
      const task = createdAt === undefined ? "does not exist" : `was created at ${createdAt}`;
      return violation(NAME, `the task ${id} of ${type} ${task}, and its transaction (${outcome}) ${commit}`);
    }
    return null;
  },
};
