// instrumentation.ts of a Next.js application. `register` runs once in each server instance.
import { connect } from "quorate";

export async function register(): Promise<void> {
  if (process.env.NEXT_RUNTIME !== "nodejs") return;
  const q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
  const everyHour = async (): Promise<void> => {
    const tick = new Date().toISOString().slice(0, 13);
    await q.lock("cron/cleanup").run(
      async (lock) => {
        const done = await q.kv.get("cron/cleanup/done");
        if (done !== null && done.value >= tick) return;
        await cleanUp(lock.signal);
        await q.kv.put("cron/cleanup/done", tick, { lock });
      },
      { timeoutMs: 600_000 },
    );
  };
  // Check every minute, so that another instance takes over soon after a crash.
  setInterval(() => void everyHour().catch((error: unknown) => console.error("cleanup:", error)), 60_000);
}

async function cleanUp(_signal: AbortSignal): Promise<void> {}
