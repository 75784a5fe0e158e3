import { readFile } from "node:fs/promises";
import type { RunningTask, TaskModule } from "quorate";

type Counts = Record<string, number>;

/** Counts the words in a file. After a crash, another worker resumes from the last checkpoint. */
async function count(file: string, context: RunningTask<{ line: number; counts: Counts }>): Promise<Counts> {
  const lines = (await readFile(file, "utf8")).split("\n");
  const { line, counts } = context.state ?? { line: 0, counts: {} };
  for (let at = line; at < lines.length; at++) {
    for (const word of lines[at]?.toLowerCase().match(/\p{L}+/gu) ?? []) counts[word] = (counts[word] ?? 0) + 1;
    if (at % 10 !== 9) continue;
    await context.checkpoint({ line: at + 1, counts });
    await context.progress({ done: at + 1, total: lines.length });
  }
  // Committed exactly once, atomically with the result.
  context.effect(`fleet/counted/${context.id}`, file);
  return counts;
}

/** Adds up the counts of all files. */
async function sum(_: null, context: RunningTask): Promise<Counts> {
  const counts: Counts = {};
  for (const part of await context.dependencies()) {
    if (part.state !== "done") continue;
    for (const [word, times] of Object.entries(part.result as Counts)) counts[word] = (counts[word] ?? 0) + times;
  }
  return counts;
}

const handlers: TaskModule = { "fleet/count": { handler: count, concurrency: 2 }, "fleet/sum": sum };

export default handlers;
