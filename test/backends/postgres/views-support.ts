/** Compares the view of tasks with the library. */
import assert from "node:assert/strict";

/** Checks a row of `inspect_tasks` against `status()`. */
export async function assertAgrees(q, row) {
  const status = await q.tasks.type(row.type).handle(row.id).status({ details: true });
  const name = `${row.type} ${row.id}`;
  assert.deepEqual(
    [name, row.stage, row.attempts && Number(row.attempts), row.error, row.session],
    [
      name,
      status.stage,
      status.attempts ?? (status.state === "blocked" ? 0 : null),
      status.reason ?? null,
      status.worker?.session ?? null,
    ],
  );
  // The view does not decode a codec's output.
  const json = JSON.stringify([row.input, row.result], (_, value) => (typeof value === "bigint" ? null : value));
  if (!json.includes('"$quorate.'))
    assert.deepEqual([name, row.input, row.result], [name, status.input ?? null, status.result ?? null]);
  const times = ["submitted", "due", "started", "finished"].map((what) => [row[`${what}_at`], status[`${what}At`]]);
  for (const [shown, ms] of [...times, [row.running_since, status.worker?.startedAt]]) {
    assert.ok(Math.abs(Number(shown) - (ms ?? 0)) <= 1, `${name}: ${Number(shown)} is not ${ms}`);
  }
}
