import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Placement, type Quorate, QuorateError, rendezvous, start, type TaskHandle, type TaskType } from "quorate";

/** The configuration that all submitters share. Only the stores' names are hashed, so their addresses can change. */
interface Layout {
  readonly stores: readonly string[];
  /** The stores before the last change, for as long as they keep tasks of tenants that have moved. */
  readonly previous?: readonly string[];
  /** Rejects new tasks of the tenants that move, because some submitters may still use the previous stores. */
  readonly changing?: boolean;
}

/** Routes the tasks of one type to their tenant's store. */
class Shards<In, Out> {
  readonly #types = new Map<string, TaskType<In, Out>>();
  readonly #current: Placement;
  readonly #previous: Placement;
  readonly #changing: boolean;

  constructor(clients: Readonly<Record<string, Quorate>>, type: string, layout: Layout) {
    const { stores, previous = stores, changing = false } = layout;
    for (const name of new Set([...stores, ...previous])) {
      const client = clients[name];
      if (client === undefined) throw new Error(`store "${name}" has no client: connect to every store of the layout`);
      this.#types.set(name, client.tasks.type(type));
    }
    this.#current = rendezvous(stores.map((id) => ({ id })));
    this.#previous = rendezvous(previous.map((id) => ({ id })));
    this.#changing = changing;
  }

  /** Submits a task, unless the tenant has one with this ID. Tenant names must not contain a colon. */
  async submit(tenant: string, id: string, input: In): Promise<TaskHandle<Out, In>> {
    const taskId = `${tenant}:${id}`;
    const current = this.#locate(this.#current, tenant);
    const previous = this.#locate(this.#previous, tenant);
    if (previous !== current) {
      const earlier = previous.handle(taskId);
      if (await exists(earlier)) return earlier;
      if (this.#changing) throw new Error(`tenant "${tenant}" is moving to another store: try again later`);
    }
    return await current.submit(input, { id: taskId });
  }

  #locate(placement: Placement, tenant: string): TaskType<In, Out> {
    const type = this.#types.get(placement.locate(tenant)?.id ?? "");
    if (type === undefined) throw new Error("the layout has an empty list of stores: name at least one");
    return type;
  }
}

async function exists<In, Out>(task: TaskHandle<Out, In>): Promise<boolean> {
  try {
    await task.status();
    return true;
  } catch (error) {
    // After any other error, the store may still have the task.
    if (error instanceof QuorateError && error.code === "TASK_UNKNOWN") return false;
    throw error;
  }
}

// Embedded members stand in for three databases or clusters. An application calls connect() for each.
const directory = await mkdtemp(join(tmpdir(), "quorate-example-"));
const clients = {
  a: await start({ dataDir: join(directory, "a"), defaults: "0.7" }),
  b: await start({ dataDir: join(directory, "b"), defaults: "0.7" }),
  c: await start({ dataDir: join(directory, "c"), defaults: "0.7" }),
};
const tenants = Array.from({ length: 12 }, (_, n) => `tenant-${n}`);

/** Submits each tenant's order through all layouts at once, as retries do during a rolling deployment. */
async function order(id: string, ...layouts: Layout[]): Promise<void> {
  const submitters = layouts.map((layout) => new Shards<string, string>(clients, "invoice", layout));
  await Promise.all(
    tenants.map(async (tenant) => {
      const submissions = submitters.map((shards) => shards.submit(tenant, id, `${id} of ${tenant}`));
      await Promise.allSettled(submissions);
      await Promise.any(submissions);
    }),
  );
}

async function show(title: string): Promise<void> {
  const counts = await Promise.all(Object.values(clients).map((q) => q.tasks.type("invoice").counts()));
  console.log(`${title}: ${counts.map(({ waiting }) => waiting).join(" + ")} tasks`);
}

// This change removes store a and adds store c.
const before: Layout = { stores: ["a", "b"] };
const after: Layout = { stores: ["b", "c"], previous: before.stores };
const changing: Layout = { ...after, changing: true };

await order("order-1", before);
await show("before the change");
await order("order-2", before, changing);
await show("first deployment");
await order("order-3", changing, after);
await show("second deployment");
for (const id of ["order-1", "order-2", "order-3"]) await order(id, after);
await show("all orders repeated");

// Workers need no routing: every store has its own. They start late here, so that the change had a backlog.
const handled: string[] = [];
for (const q of Object.values(clients)) {
  const invoice = q.tasks.define("invoice", (input: string) => void handled.push(input));
  invoice.start();
  for await (const { id } of invoice.list()) await invoice.handle(id).result();
  await q.close();
}
console.log(`${handled.length} runs for ${new Set(handled).size} orders`);
await rm(directory, { recursive: true });
