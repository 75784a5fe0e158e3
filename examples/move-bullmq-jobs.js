// Moves the waiting jobs of a BullMQ queue to a task type. See docs/migrating/bullmq.md#moving-waiting-jobs.
export async function moveJobs(queue, redis, type) {
  await queue.pause();
  const active = await queue.getActiveCount();
  if (active > 0) throw new Error(`${active} jobs are still active: let the BullMQ workers finish them, and repeat`);

  // One snapshot of the IDs, because jobs that become due would shift the pages.
  const ids = await queue.getRanges(["waiting", "prioritized", "delayed", "waiting-children"], 0, -1, true);
  const report = { moved: 0, left: [] };
  for (let at = 0; at < ids.length; at += 500) {
    const jobs = [];
    for (const job of await Promise.all(ids.slice(at, at + 500).map((id) => queue.getJob(id)))) {
      if (!job) continue;
      const hasChildren = Object.values(await job.getDependenciesCount()).some((count) => count > 0);
      if (job.repeatJobKey || job.parentKey || hasChildren) report.left.push(job.id);
      else jobs.push(job);
    }
    await type.submitAll(await Promise.all(jobs.map((job) => toTask(job, queue, redis))));
    await Promise.all(jobs.map((job) => job.remove()));
    report.moved += jobs.length;
  }
  return report;
}

async function toTask(job, queue, redis) {
  // The score is the due time times 4096. `timestamp + delay` is too early after a retry or changeDelay().
  const dueAt = Math.floor(Number(await redis.zscore(queue.toKey("delayed"), job.id)) / 4096);
  return {
    id: `bullmq-${job.id}-${job.timestamp}`,
    input: { name: job.name, data: job.data },
    runAt: new Date(dueAt),
    priority: Math.min(9, 5 + (job.priority || 0)),
    attempts: Math.max(1, (job.opts.attempts || 1) - job.attemptsMade),
  };
}
