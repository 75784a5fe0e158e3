/** The import: a workflow that adds a task for each row of a file to a group. */
import {
  type GroupCounts,
  NonRetryableError,
  type Quorate,
  type RunningTask,
  snooze,
  type TaskDefinition,
} from "quorate";
import { type Product, readProducts } from "./catalogue.ts";

const PAGE_SIZE = 5_000;

export interface ImportTypes {
  readonly imports: TaskDefinition<string, GroupCounts>;
  readonly pushes: TaskDefinition<Product, void>;
}

export function defineImport(q: Quorate, shop: { readonly url: string; readonly perSecond: number }): ImportTypes {
  // A crash can repeat a request, which is harmless for a PUT.
  async function push(product: Product, { signal }: RunningTask): Promise<void> {
    const response = await fetch(`${shop.url}/${product.sku}`, {
      method: "PUT",
      body: JSON.stringify(product),
      signal,
    });
    const message = await response.text();
    if (response.status === 429) snooze(1_000 * Number(response.headers.get("retry-after")));
    if (response.status === 422) throw new NonRetryableError(`${product.sku}: ${message}`);
    if (!response.ok) throw new Error(`${product.sku}: status ${response.status}`);
  }
  const pushes = q.tasks.define("catalogue/push", push, {
    perType: { rate: { limit: shop.perSecond, windowMs: 1_000 } },
    runMs: 30_000,
  });

  async function importFile(file: string, task: RunningTask): Promise<GroupCounts> {
    const rows = task.group("rows", pushes);
    for (let page = 0; ; page++) {
      const added = await rows.add(`page ${page}`, async () => {
        const products = await readProducts(file, page * PAGE_SIZE, PAGE_SIZE);
        return products.map((input) => ({ input }));
      });
      if (added < PAGE_SIZE) return await rows.settled();
    }
  }
  const imports = q.tasks.define("catalogue/import", importFile, { steps: { timeoutMs: 60_000 } });

  return { imports, pushes };
}
