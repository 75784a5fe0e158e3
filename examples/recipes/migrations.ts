import { createServer } from "node:http";
import { connect, type Quorate } from "quorate";

interface Migration {
  readonly name: string;
  /** Must be idempotent: it runs again if the process crashes before recording it. */
  run(signal: AbortSignal): Promise<void>;
}

/** Applies pending migrations in order, under a lock, and returns how many it applied. */
async function migrate(q: Quorate, name: string, migrations: readonly Migration[]): Promise<number> {
  return await q.lock(`migrations/${name}`).run(
    async (lock) => {
      const version = Number((await q.kv.get(`migrations/${name}/version`))?.value ?? 0);
      for (const [at, migration] of migrations.entries()) {
        if (at < version) continue;
        await migration.run(lock.signal);
        // Fails if the lock was lost, in which case the next instance repeats the migration.
        await q.kv.put(`migrations/${name}/version`, `${at + 1}`, { lock });
      }
      return Math.max(0, migrations.length - version);
    },
    { timeoutMs: 60_000 },
  );
}

const run: string[] = [];
const migrations: readonly Migration[] = ["create table users", "add column email", "create index"].map((name) => ({
  name,
  run: async () => void run.push(name),
}));

/** A service instance: migrates before it accepts requests. */
async function serve(): Promise<number> {
  await using q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
  const applied = await migrate(q, "guide", migrations);
  const server = createServer((_request, response) => response.end("ready")).listen(0);
  await new Promise((resolve) => server.close(resolve));
  return applied;
}

const q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
await q.kv.delete("migrations/guide/version");
await q.close();
const applied = await Promise.all([serve(), serve(), serve()]);
console.log(applied.sort((a, b) => b - a).join(", "), "migrations applied by the three instances");
console.log(run.join(", then "));
