/** A workflow with a group, children at two depths, and dependants. Only the types that have a handler here make progress. */

/** The parent `job` returns if its input is true, and otherwise waits. */
export async function startFamily(q, returns: boolean, name = "import") {
  const [rows, mails, reports] = ["row", "mail", "report"].map((suffix) => q.tasks.type(`${name}-${suffix}`));
  const notify = q.tasks.define(`${name}-notify`, async (_, task) => {
    await task.spawn("mail", mails, null);
  });
  const parent = q.tasks.define(name, async (_, task) => {
    await task.group(`rows of ${name}`, rows).add("all", () => [1, 2, 3].map((input) => ({ input })));
    await task.call("notify", notify, null);
    await task.spawn("summary", mails, null);
    if (!returns) await task.receive("never");
  });
  for (const type of [notify, parent]) type.start().on("failed", () => undefined);
  const job = await parent.submit(null, { id: "job" });
  const direct = await reports.submit(null, { id: "direct", after: [job] });
  const indirect = await reports.submit(null, { id: "indirect", after: [direct] });
  const always = await reports.submit(null, { id: "always", after: [indirect], join: "settled" });
  await reports.submit(null, { id: "unaffected", after: [always] });
  return { job, rows, mails, reports };
}
