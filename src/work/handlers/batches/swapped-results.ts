/** Detects a batch handler that has returned the rows of `WHERE id IN (…)`, whose order is not that of its tasks. */

/** Whether the results' `id`s are exactly the tasks' inputs, or their `id`s, in another order. */
export function areSwapped(tasks: readonly object[], results: readonly unknown[]): boolean {
  const returned = results.map((result) => textOf((result as { readonly id?: unknown } | null | undefined)?.id));
  if (returned.includes(null)) return false;
  const inputs = tasks.map((task) => ("input" in task ? task.input : null));
  // A getter of an input may stand for a member that was not stored, and would then end the run.
  const asked = inputs.map(
    (input) => textOf(input) ?? textOf(Object.getOwnPropertyDescriptor(input ?? {}, "id")?.value),
  );
  if (asked.includes(null) || asked.every((id, at) => id === returned[at])) return false;
  const sorted = (asked as string[]).toSorted();
  return (returned as string[]).toSorted().every((id, at) => id === sorted[at]);
}

/** Database drivers return a 64-bit ID as text or as a bigint. */
function textOf(id: unknown): string | null {
  return typeof id === "string" || typeof id === "number" || typeof id === "bigint" ? `${id}` : null;
}
