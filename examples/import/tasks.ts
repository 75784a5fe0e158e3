/** The import: a workflow that adds a task for each row of a file to a group. */
import {
  type GroupCounts,
  NonRetryableError,
  type Quorate,
  type RunningTask,
  snooze,
  type TaskDefinition,
} from "quorate";
import { pagesOf, type Row } from "./catalogue.ts";

const PAGE_SIZE = 5_000;

export interface ImportTypes {
  readonly imports: TaskDefinition<string, GroupCounts>;
  readonly pushes: TaskDefinition<Row, void>;
}

export function defineImport(q: Quorate, shop: { readonly url: string; readonly perSecond: number }): ImportTypes {
  // A crash can repeat a request, which is harmless for a PUT.
  async function push(row: Row, { signal }: RunningTask): Promise<void> {
    // A bad row fails as a member, so the import counts it, lists it, and continues.
    if ("problem" in row) throw new NonRetryableError(`line ${row.line}: ${row.problem}`);
    const { line, product } = row;
    const response = await fetch(`${shop.url}/${encodeURIComponent(product.sku)}`, {
      method: "PUT",
      body: JSON.stringify(product),
      signal,
    });
    const message = await response.text();
    if (response.status === 429) snooze(1_000 * Number(response.headers.get("retry-after")));
    if (response.status === 422) throw new NonRetryableError(`line ${line}, ${product.sku}: ${message}`);
    if (!response.ok) throw new Error(`line ${line}, ${product.sku}: status ${response.status}`);
  }
  const pushes = q.tasks.define("catalogue/push", push, {
    perType: { rate: { limit: shop.perSecond, windowMs: 1_000 } },
    runMs: 30_000,
  });

  async function importFile(file: string, task: RunningTask): Promise<GroupCounts> {
    const rows = task.group("rows", pushes);
    const readPage = pagesOf(file, task.signal);
    for (let page = 0; ; page++) {
      const added = await rows.add(`page ${page}`, async () => {
        const inputs = await readPage(page * PAGE_SIZE, PAGE_SIZE);
        // Other tasks of this type go first.
        return inputs.map((input) => ({ input, priority: 9 }));
      });
      if (added < PAGE_SIZE) return await rows.settled();
    }
  }
  const imports = q.tasks.define("catalogue/import", importFile, { steps: { timeoutMs: 60_000 } });

  return { imports, pushes };
}
